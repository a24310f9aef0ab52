"""Sessions of the page. After a login, the browser sends a session cookie instead of a token.

Laws:

* Sessions are kept only in memory, in a bounded table. A session ends after an idle time, after a
  maximum lifetime, and at once when its token is revoked or expires.
* A cookie is for one branch only. Browsers send cookies to every port of a host, so the cookie's
  name includes the branch. Otherwise two branches on one machine would end each other's sessions.
* A request with the cookie that could change something must send the session's CSRF token in a
  header. No form and no other site can make a browser send that header.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
import time
from collections import OrderedDict
from collections.abc import Callable, Mapping
from typing import Any

from msgspec import Struct

from cyme.errors import Forbidden, NotAuthenticated
from cyme.models.access import Caller

#: Maximum number of sessions, in total and for each token. The longest idle session is evicted.
SESSIONS_MAX = 1000
SESSIONS_PER_TOKEN_MAX = 20

#: The idle timeout and the maximum lifetime of a session, in seconds.
SESSION_IDLE_S_MAX = 8 * 3600.0
LIFE_S_MAX = 7 * 24 * 3600.0

CSRF_HEADER = "X-CSRF-Token"

_SECRET_BYTES = 32
#: A request can try this many cookies of one name. A browser has one for each path and domain.
_COOKIES_MAX = 16
_SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS"})
#: Below this segment every verb queues a URL, even a verb that is safe elsewhere.
_QUEUE_SEGMENT = "/queue/"


#: Returns the caller that a token identifies; None for an unknown token. It raises
#: ``NotAuthenticated`` if it knows why a token is invalid, and ``Unavailable`` if it cannot judge.
Authenticate = Callable[[str], Caller | None]


class BrowserSession(Struct):
    """The session of a user who has logged in; ``csrf`` is its CSRF token."""

    token: str
    csrf: str
    began: float
    used: float


class Sessions:
    """The sessions of a branch."""

    def __init__(
        self,
        authenticate: Authenticate,
        branch: str,
        *,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._authenticate = authenticate
        self._monotonic = monotonic
        self._name = f"cyme-{branch}"
        #: Keyed by the cookie's hash, so that the timing of a lookup reveals nothing. The least
        #: recently used session comes first.
        self._sessions: OrderedDict[bytes, BrowserSession] = OrderedDict()

    def __len__(self) -> int:
        return len(self._sessions)

    def begin(self, token: str, *, secure: bool) -> tuple[BrowserSession, str]:
        """Begin a session for a valid token; return it and the ``Set-Cookie`` header.

        ``secure`` is true if the browser connected over TLS.
        """
        self._make_room(token)
        cookie = secrets.token_urlsafe(_SECRET_BYTES)
        now = self._monotonic()
        session = BrowserSession(token, secrets.token_urlsafe(_SECRET_BYTES), began=now, used=now)
        self._sessions[_digest(cookie)] = session
        return session, self._set_cookie(cookie, secure=secure)

    def find(self, env: Mapping[str, Any]) -> tuple[BrowserSession, Caller] | None:
        """Return the session of a request's cookie and its caller; None if there is none."""
        for digest in self._shown(env):
            session = self._sessions.get(digest)
            if session is None:
                continue
            now = self._monotonic()
            try:
                caller = self._authenticate(session.token)
            except NotAuthenticated:
                caller = None
            is_over = now - session.used > SESSION_IDLE_S_MAX or now - session.began > LIFE_S_MAX
            if caller is None or is_over:
                del self._sessions[digest]
                continue
            session.used = now
            self._sessions.move_to_end(digest)
            return session, caller
        return None

    def end(self, env: Mapping[str, Any]) -> str:
        """End the session of a request, if any; return the ``Set-Cookie`` header for that."""
        for digest in self._shown(env):
            self._sessions.pop(digest, None)
        return self._set_cookie("", secure=is_secure(env))

    def _make_room(self, token: str) -> None:
        of_token = [digest for digest, each in self._sessions.items() if each.token == token]
        if len(of_token) >= SESSIONS_PER_TOKEN_MAX:
            del self._sessions[of_token[0]]
        if len(self._sessions) >= SESSIONS_MAX:
            self._sessions.popitem(last=False)

    def _set_cookie(self, value: str, *, secure: bool) -> str:
        # With the prefix, browsers accept the cookie only from this host over TLS.
        name = f"__Host-{self._name}" if secure else self._name
        end = "; Secure" if secure else ""
        age = f"Max-Age={int(LIFE_S_MAX) if value else 0}"
        return f"{name}={value}; Path=/; {age}; HttpOnly; SameSite=Strict{end}"

    def _shown(self, env: Mapping[str, Any]) -> list[bytes]:
        """Return the hashes of this branch's session cookies in a request."""
        # A server on another port of the host may have set the cookie without the prefix.
        cookies = cookies_in(env, f"__Host-{self._name}")
        if not cookies and env.get("wsgi.url_scheme") != "https":
            cookies = cookies_in(env, self._name)
        return [_digest(each) for each in cookies]


def cookies_in(env: Mapping[str, Any], name: str) -> list[str]:
    """Return the values of the cookies with a name. The server limits the size of the header."""
    pairs = (each.strip().partition("=") for each in str(env.get("HTTP_COOKIE", "")).split(";"))
    return [value for key, _, value in pairs if key == name and value][:_COOKIES_MAX]


def claims_session(env: Mapping[str, Any]) -> bool:
    """Return whether a request is of a page that has logged in, even if its session has ended."""
    return bool(env.get("HTTP_X_CSRF_TOKEN"))


def check_csrf(session: BrowserSession, env: Mapping[str, Any]) -> None:
    """Raise ``Forbidden`` unless the request only reads, or has the session's CSRF token."""
    if env.get("REQUEST_METHOD") in _SAFE_METHODS and not queues_url(env):
        return
    shown = str(env.get("HTTP_X_CSRF_TOKEN", ""))
    if not hmac.compare_digest(shown.encode("latin-1", "replace"), session.csrf.encode()):
        raise Forbidden(
            f"A request with the page's cookie must also send the session's {CSRF_HEADER}. Reload "
            "the page; programs send 'Authorization: Bearer TOKEN' instead of a cookie."
        )


def queues_url(env: Mapping[str, Any]) -> bool:
    return _QUEUE_SEGMENT in str(env.get("PATH_INFO", ""))


def is_secure(env: Mapping[str, Any]) -> bool:
    """Return whether a browser connected over TLS, to the branch or to its reverse proxy."""
    origin = str(env.get("HTTP_ORIGIN", ""))
    return env.get("wsgi.url_scheme") == "https" or origin.startswith("https://")


def _digest(cookie: str) -> bytes:
    return hashlib.sha256(cookie.encode("latin-1", "replace")).digest()
