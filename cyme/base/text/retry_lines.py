"""The line that runs failed tasks again, as advice prints it."""

from __future__ import annotations

from datetime import UTC, datetime
from shlex import join


def retry_line(app: str, since: float, name: str = "") -> str:
    """Return the command. It names a moment and no age, because it may be run much later."""
    moment = datetime.fromtimestamp(since, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    named = ["--name", name] if name else []
    return join(["cyme", "retry", "-a", app, *named, "--since", moment, "--yes"])
