"""Serves a WSGI application under a path.

The application sees the path without the prefix, and the prefix in ``SCRIPT_NAME``. It writes its
``Location`` and ``Link`` headers from its own root, and this module puts the prefix before them.

A request without the prefix passes unchanged. So probes and invitations, which know only a host and
a port, reach the branch too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

Application = Callable[[dict[str, Any], Any], Iterable[bytes]]


def under_prefix(application: Application, prefix: str) -> Application:
    """Return an application that also answers under a path such as ``/cyme``, if there is one."""
    if not prefix:
        return application

    def serve(env: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        path, separator, query = str(env["RAW_URI"]).partition("?")
        if path != prefix and not path.startswith(f"{prefix}/"):
            return application(env, start_response)
        env["SCRIPT_NAME"] = prefix
        env["PATH_INFO"] = env["PATH_INFO"].removeprefix(prefix) or "/"
        env["RAW_URI"] = (path.removeprefix(prefix) or "/") + separator + query

        def start(status: str, headers: list[tuple[str, str]], *exc_info: Any) -> Any:
            moved = [(name, _prefixed(name, value, prefix)) for name, value in headers]
            return start_response(status, moved, *exc_info)

        return application(env, start)

    return serve


def _prefixed(name: str, value: str, prefix: str) -> str:
    """Return the value of a header, with the prefix before the paths in it."""
    match name.lower():
        case "location" if value.startswith("/"):
            return prefix + value
        case "link":
            return value.replace("</", f"<{prefix}/")
    return value
