"""Compresses the lists that the page loads when it opens.

A reply that may contain a secret is never compressed. Its size would show whether a name beside
the secret repeats a part of it (the BREACH attack).
"""

from __future__ import annotations

import gzip

import falcon

from cyme.api.browsers import is_browser
from cyme.models.access import Clearance

_WITHOUT_SECRETS = frozenset({"/branches", "/cluster/vitals", "/cluster/why", "/events", "/queues"})

#: The clearances for which a list has no secrets. Callers without a token see task arguments.
_WITH_SECRETS = {
    "/": {Clearance.NONE, Clearance.WELL_KNOWN},
    "/instances": {Clearance.NONE, Clearance.WELL_KNOWN},
    "/cluster/schedules": {Clearance.NONE},
}

#: A smaller reply gains nothing. A larger one would keep the event loop busy for over 10 ms.
_SIZES = range(500, 2 * 1024 * 1024)


def accepts_gzip(req: falcon.Request) -> bool:
    """Return whether the client can read gzip."""
    return "gzip" in str(req.env.get("HTTP_ACCEPT_ENCODING", ""))


def compress(req: falcon.Request, resp: falcon.Response, clearance: Clearance) -> None:
    """Replace the body of a browser's list with its compressed form, if that is safe."""
    if not (accepts_gzip(req) and is_browser(req.env) and req.method == "GET"):
        return
    is_safe = req.path in _WITHOUT_SECRETS or clearance in _WITH_SECRETS.get(req.path, ())
    if is_safe and resp.data is not None and len(resp.data) in _SIZES:
        resp.data = gzip.compress(resp.data, compresslevel=3, mtime=0)
        resp.set_header("content-encoding", "gzip")
