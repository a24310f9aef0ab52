"""``cyme version``: the versions of this program and of the watch or branch that it talks to."""

from __future__ import annotations

import platform

from cyme.base.runtime.build import build_version
from cyme.cli.options import OUTPUT, command, option
from cyme.cli.printing import print_result
from cyme.cli.reading.cluster import here
from cyme.cli.session import CommandSession


@command("version", "Show the versions of this program and of the Cyme that it talks to.")
@option("--client", "Show only the version of this program.", name="client_only")
@OUTPUT
def version(session: CommandSession, client_only: bool) -> None:
    own = build_version()
    python = platform.python_version()
    of_branch = None
    lines = [f"cyme {own} (Python {python})"]
    if not client_only:
        branch = session.client.branch(here(session))
        of_branch = {"id": branch.id, "version": branch.version, "url": branch.url}
        server = "watch" if session.is_lone_watch else f"branch {branch.id}"
        lines.append(f"{server} {branch.version} at {session.url}")
    print_result(
        session, {"client": {"version": own, "python": python}, "branch": of_branch}, lines
    )
