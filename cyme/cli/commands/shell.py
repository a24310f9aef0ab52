"""``cyme shell``: a Python shell with a connected client and the client's classes."""

from __future__ import annotations

import sys
import traceback
from typing import Any

import cyme
from cyme.cli.exits import CommandFailed
from cyme.cli.options import command, option
from cyme.cli.session import CommandSession
from cyme.errors import CymeError


@command(
    "shell",
    "Start a Python shell, or IPython if it is installed. It provides the client as 'client', the "
    "app given with -a as 'app', and the classes of cyme.client.",
    """
    cyme shell
    cyme -a shop shell                          with that app as 'app'
    echo 'print(client.all())' | cyme shell
    """,
)
@option("-c, --command CODE", "Run this code and exit.", name="code")
@option("--plain", "Use Python's own shell even if IPython is installed.")
def shell(session: CommandSession, code: str | None, plain: bool) -> int:
    names = _names(session)
    if code is not None or not sys.stdin.isatty():
        source = code if code is not None else sys.stdin.read()
        try:
            exec(compile(source, "<cyme shell>", "exec"), names)  # noqa: S102 - the user's own code
        except CymeError:
            raise
        except Exception as exc:
            traceback.print_exc()
            raise CommandFailed("This code ended with an error.") from exc
        return 0
    banner = (
        f"cyme {cyme.__version__}, Python {sys.version.split()[0]}: {session.url}\n"
        f"There are {', '.join(sorted(name for name in names if name[0] != '_'))}."
    )
    if not plain and _start_ipython(names, banner):
        return 0
    import code as console  # noqa: PLC0415 - only for a shell

    _complete_lines(names)
    console.interact(banner=banner, local=names, exitmsg="")
    return 0


def _names(session: CommandSession) -> dict[str, Any]:
    from cyme import client as models  # noqa: PLC0415 - only the shell needs the whole client

    names: dict[str, Any] = {name: getattr(models, name) for name in getattr(models, "__all__", ())}
    names.update(__name__="__main__", client=session.patient_client)
    if session.app is not None:
        names["app"] = session.patient_client.get(session.app)
    return names


def _start_ipython(names: dict[str, Any], banner: str) -> bool:
    try:
        from IPython import start_ipython  # type: ignore[import-not-found]  # noqa: PLC0415
    except ImportError:
        return False
    print(banner, file=sys.stderr)  # noqa: T201 - the shell's banner
    start_ipython(argv=[], user_ns=names, display_banner=False)
    return True


def _complete_lines(names: dict[str, Any]) -> None:
    try:
        import readline  # noqa: PLC0415 - not on every Python
        import rlcompleter  # noqa: PLC0415 - as above
    except ImportError:
        return
    readline.set_completer(rlcompleter.Completer(names).complete)
    readline.parse_and_bind("tab: complete")
