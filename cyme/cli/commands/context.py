"""``cyme context``: named branches."""

from __future__ import annotations

from pathlib import Path

import click

from cyme.cli.exits import BadUsage
from cyme.cli.kinds import CONTEXTS
from cyme.cli.logins import write_config
from cyme.cli.options import CONTEXT, OUTPUT, Group, command, option
from cyme.cli.printing import print_result, print_rows
from cyme.cli.reading import rows_of
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.session import CommandSession
from cyme.client.addresses import BranchAddress, address_of
from cyme.client.contexts import Context, config_path, read_config
from cyme.values import replace

context = Group(
    name="context",
    help="Manage contexts. A context gives a name to the URLs of one Cyme. Contexts "
    "are stored in $XDG_CONFIG_HOME/cyme/config.toml, which only you can read.",
    examples="""
    cyme context set prod https://cyme-a:8443 https://cyme-b:8443 --app shop
    cyme login --context prod                   asks for the token
    cyme context use prod
    cyme context show                           which URL is used, and why
    cyme --context staging get workers          use another context once
    """,
)


@command("list", "List the contexts; the current one has a star.", group=context)
@OUTPUT
def list_contexts(session: CommandSession) -> None:
    nothing = "There are no contexts. 'cyme context set NAME URL' makes one."
    print_rows(session, CONTEXTS, rows_of(session, CONTEXTS, RowFilter()), nothing=nothing)


@command("use", "Talk to the URLs of this context from now on.", group=context)
@click.argument("name", type=CONTEXT)
def use(session: CommandSession, name: str) -> None:
    config = read_config()
    chosen = config.context(name)
    write_config(config.with_context(name, chosen, use=True))
    session.info(f"The current context is {name}, at {', '.join(chosen.urls) or 'no URL yet'}.")


@command("set", "Create or change a context.", group=context)
@click.argument("name", type=CONTEXT)
@click.argument("urls", nargs=-1, metavar="[URL]...")
@option(
    "--ca FILE",
    "Certificates to trust instead of the system's. An empty value restores the system's.",
    type=click.Path(dir_okay=False),
)
@option("-a, --app APP", "The default app of the context.", name="default_app")
@option("--use", "Make it the current context.", name="is_current")
def set_context(
    session: CommandSession,
    name: str,
    urls: tuple[str, ...],
    ca: str | None,
    default_app: str | None,
    is_current: bool,
) -> None:
    config = read_config()
    before = config.contexts.get(name, Context())
    given = tuple(checked_address(url).url for url in urls)
    ca = from_anywhere(ca)
    if not given and not before.urls:
        raise BadUsage("The context needs a URL. Use: cyme context set NAME URL.")
    after = Context(
        urls=given or before.urls,
        # Drop the token if a URL is new, so that it is never sent to another branch.
        token=before.token if not given or set(given) <= set(before.urls) else None,
        ca=before.ca if ca is None else ca or None,
        app=before.app if default_app is None else default_app or None,
        server_name=before.server_name if ca is None else None,
    )
    write_config(config.with_context(name, after, use=is_current))
    session.info(f"The context {name} is stored in {config_path()}.")
    if before.token and not after.token:
        session.warn(
            f"Its token was for other URLs and was removed; run 'cyme login --context {name}'."
        )


@command("delete", "Delete a context and its token.", group=context)
@click.argument("name", type=CONTEXT)
def delete(session: CommandSession, name: str) -> None:
    write_config(read_config().without(name))
    session.info(f"The context {name} is deleted.")


@command("none", "Use no context, but find Cyme on this machine.", group=context)
def none(session: CommandSession) -> None:
    write_config(replace(read_config(), current=None))
    session.info("No context is used from now on.")


@command("show", "Show which URL the command talks to, and why.", group=context)
@OUTPUT
def show(session: CommandSession) -> None:
    chosen = session.chosen
    data = {
        "context": chosen.context,
        "urls": list(chosen.urls),
        "why": chosen.why,
        "token_from": chosen.token_from or None,
        "ca": chosen.ca,
        "app": session.app,
    }
    lines = {
        "url": ", ".join(chosen.urls) or "none",
        "because": chosen.why,
        "token": f"from {chosen.token_from}" if chosen.token_from else "none",
        "trusts": chosen.ca,
        "app": session.app,
    }
    print_result(session, data, (f"{name:7}  {text}" for name, text in lines.items() if text))


def from_anywhere(path: str | None) -> str | None:
    """Return an absolute path, because the context is also used from other directories."""
    return path and str(Path(path).absolute())


def checked_address(url: str) -> BranchAddress:
    try:
        return address_of(url)
    except ValueError as exc:
        raise BadUsage(str(exc)) from exc
