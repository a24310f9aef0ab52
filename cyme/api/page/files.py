"""Serves the files of the page, which are read once from the package ``cyme.admin``.

The page refers to them by a path that contains a digest of all files. So a browser caches them
without revalidating, and loads them all again when the version changes.
"""

from __future__ import annotations

import functools
import gzip
import hashlib
import re
from collections.abc import Iterator, Mapping
from importlib import resources
from importlib.resources.abc import Traversable

import falcon

from cyme.api.compression import accepts_gzip
from cyme.api.conditions import send_tag
from cyme.api.operations import ApiRequest
from cyme.api.page import parameters
from cyme.errors import InvalidRequest

ROOT = "/admin"
STATIC = f"{ROOT}/static/"
SESSION = f"{ROOT}/session"

INDEX = "index.html"

#: A prefix becomes part of the page's markup, and must not lead to another host (``//host``).
_PREFIX = re.compile(r"(/[\w~-][\w.~-]*)*", re.ASCII)

#: This style sheet imports the others. The branch joins them.
STYLES = "css/page.css"
_IMPORT = re.compile(rb'^@import "([\w-]+\.css)";$', re.MULTILINE)

#: A block comment on lines of its own. Styles and scripts are served without these. A search finds
#: a newline many times faster than ``^``.
_COMMENT = re.compile(rb"\n */\*(?:[^*]++|\*(?!/))*+\*/$", re.MULTILINE)

#: Only files with these suffixes are served.
_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}

#: The page may load files and data only from this branch.
_HEADERS = {
    "content-security-policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
        "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    ),
    "cache-control": "no-cache",
    "cross-origin-opener-policy": "same-origin",
    "referrer-policy": "same-origin",
    "vary": "accept-encoding",
}

#: Scripts and style sheets need fewer headers than a document. The page loads dozens, so every
#: header counts.
_HEADERS_OF_PARTS = {
    "content-security-policy": "default-src 'none'; script-src 'self'",
    "cache-control": "max-age=31536000, immutable",
    "vary": "accept-encoding",
}


class PageFile:
    """A file of the page. A visit needs few of the files, so each is prepared at its first use."""

    def __init__(self, path: str, source: bytes) -> None:
        self.media_type = _TYPES[path[path.rindex(".") :]]
        self.source = source

    @functools.cached_property
    def content(self) -> bytes:
        """The file without its block comments. Its lines keep their numbers."""
        lines = b"\n" + self.source
        return _COMMENT.sub(lambda comment: b"\n" * comment[0].count(b"\n"), lines)[1:]

    @functools.cached_property
    def tag(self) -> str:
        """The entity tag, in quotes."""
        return f'"{hashlib.sha256(self.content).hexdigest()[:32]}"'

    @functools.cached_property
    def compressed(self) -> bytes:
        return gzip.compress(self.content, mtime=0)


def _sources(folder: Traversable, prefix: str = "") -> Iterator[tuple[str, bytes]]:
    for each in folder.iterdir():
        if each.name.endswith(tuple(_TYPES)):
            yield prefix + each.name, each.read_bytes()
        elif each.is_dir():
            yield from _sources(each, f"{prefix}{each.name}/")


@functools.cache
def page_files() -> Mapping[str, PageFile]:
    """Return the page's files by their path below ``/admin/static/``, with the digest and without.

    A client's path is only looked up in this mapping, so it cannot reach any other file.
    """
    sources = dict(sorted(_sources(resources.files("cyme.admin"))))
    sources[parameters.PATH] = parameters.parameters_module()
    sources[STYLES] = _IMPORT.sub(lambda name: sources[f"css/{name[1].decode()}"], sources[STYLES])
    digest = hashlib.sha256(b"\0".join(sources.values())).hexdigest()[:16]
    sources[INDEX] = sources[INDEX].replace(STATIC.encode(), f"{STATIC}{digest}/".encode())
    files = {path: PageFile(path, source) for path, source in sources.items()}
    return files | {f"{digest}/{path}": file for path, file in files.items()}


class PageResource:
    """The files of the page."""

    def __init__(self) -> None:
        self._files = page_files()

    def on_get(self, req: ApiRequest, resp: falcon.Response, screen: str = "") -> None:
        """Answer with the same page for every screen. The page does its own routing."""
        self.on_get_static(req, resp, INDEX)

    def on_get_static(self, req: ApiRequest, resp: falcon.Response, path: str) -> None:
        """Answer with one of the page's files.

        A page that was opened before an upgrade still requests them with the old digest.
        """
        without_digest = path.partition("/")[2]
        file = self._files.get(path) or self._files.get(without_digest)
        if file is None:
            raise falcon.HTTPRouteNotFound
        if file is self._files[INDEX]:
            prefix = _prefix_of(req) or _way_up(req)
            moved = file.source.replace(STATIC.encode(), f"{prefix}{STATIC}".encode())
            file = PageFile(INDEX, moved)
        has_digest = path in self._files and without_digest in self._files
        if has_digest and without_digest != INDEX:
            resp.set_headers(_HEADERS_OF_PARTS)
        else:
            resp.set_headers(_HEADERS)
            send_tag(req, resp, file.tag)
        resp.content_type = file.media_type
        resp.data = file.content
        if accepts_gzip(req):
            resp.data = file.compressed
            resp.set_header("content-encoding", "gzip")

    on_head = on_get
    on_head_static = on_get_static


def _prefix_of(req: ApiRequest) -> str:
    """Return the path that the server or a proxy has removed from the request; empty if none."""
    return req.root_path or _forwarded_prefix(req)


def _way_up(req: ApiRequest) -> str:
    """Return the relative path to the root, which is right under a prefix that nobody names."""
    path = str(req.env.get("RAW_URI") or req.env["PATH_INFO"]).partition("?")[0]
    return "/".join([".."] * (path.count("/") - 1)) or "."


def _forwarded_prefix(req: ApiRequest) -> str:
    prefix = str(req.env.get("HTTP_X_FORWARDED_PREFIX", "")).rstrip("/")
    if _PREFIX.fullmatch(prefix) is None:
        raise InvalidRequest.of(
            "X-Forwarded-Prefix", "must be a path such as /cyme, of letters, digits and '-._~'"
        )
    return prefix


def redirect_to_page(req: ApiRequest) -> falcon.HTTPFound:
    """Return the redirect to raise. The server itself adds its own prefix to a ``Location``."""
    prefix = "" if req.root_path else _forwarded_prefix(req) or _way_up(req)
    return falcon.HTTPFound(f"{prefix}{ROOT}/", {"vary": "accept"})


def wants_page(req: ApiRequest) -> bool:
    """Return whether a browser opens the bare address, where a program gets the list of apps.

    Java's default ``Accept`` begins with HTML too, but only browsers name XHTML.
    """
    accepted = str(req.env.get("HTTP_ACCEPT", ""))
    is_document = req.env.get("HTTP_SEC_FETCH_DEST") == "document"
    wants_html = accepted.startswith("text/html") and (is_document or "xhtml" in accepted)
    return req.path == "/" and wants_html and "details" not in req.params


def is_page(path: str) -> bool:
    """Return whether a path belongs to the page, whose files need no token."""
    return path == ROOT or path.startswith(f"{ROOT}/")


def is_visit(req: ApiRequest) -> bool:
    """Return whether a browser is navigating to the page, possibly from another site.

    That is safe: the files contain no secrets, and the page's own requests are checked separately.
    """
    return (
        req.method in {"GET", "HEAD"}
        and (is_page(req.path) or wants_page(req))
        and not req.path.startswith(SESSION)
        and req.env.get("HTTP_SEC_FETCH_MODE", "navigate") == "navigate"
        and req.env.get("HTTP_SEC_FETCH_DEST", "document") == "document"
        and "HTTP_ORIGIN" not in req.env
    )
