"""Authenticates a request.

The first of these that the request has decides:

1. A token in the header, because the client sent it on purpose.
2. A session of the page. So a user can log in with a token, although the browser resends the login.
3. A user's password, or the word of a trusted proxy.
4. Nothing. On loopback, the owner of the connection decides: only the branch's user and root are
   admitted, who can read ``admin.token`` anyway.
"""

from __future__ import annotations

import base64
import binascii
import logging
import math
import time
from collections.abc import Callable, Mapping
from typing import Any

from cyme.api.access.policy import AccessPolicy
from cyme.api.access.proxies import sign_of_proxy
from cyme.api.access.throttle import PasswordThrottle
from cyme.api.browsers import BrowserGuard, is_browser
from cyme.api.http.peers import PEER
from cyme.api.operations import ApiRequest
from cyme.api.sessions import Authenticate, Sessions, check_csrf, claims_session, queues_url
from cyme.base.greenlets.rate_limit import RateLimit
from cyme.errors import CymeError, Forbidden, NotAuthenticated, Remedy
from cyme.models.access import TOKEN_PREFIX, Caller

logger = logging.getLogger(__name__)

#: Unknown tokens are logged at this rate per second. The rest are only counted.
_LOGGED_PER_S = 1 / 10

#: A proxy checks a login once for each request. So its user's stream ends after this many seconds,
#: and the page asks for a new one.
VOUCHED_S_MAX = 600.0

#: The keys of the WSGI environment that authentication needs, besides the headers.
_CREDENTIALS = frozenset({"REMOTE_ADDR", "REQUEST_METHOD", "PATH_INFO", PEER})


class Authenticator:
    """Finds the caller of a request.

    With ``open_access``, the branch's own user and root need no token. They are operators who see
    no secrets, unless the ``policy`` says otherwise.
    """

    def __init__(
        self,
        authenticate: Authenticate,
        sessions: Sessions,
        *,
        open_access: bool,
        policy: AccessPolicy,
        browsers: BrowserGuard,
        passwords: PasswordThrottle,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self.authenticate = authenticate
        self.sessions = sessions
        self.open_access = open_access
        self.policy = policy
        self.browsers = browsers
        self.monotonic = monotonic
        self._passwords = passwords
        self.unknown_tokens = 0  # the number of requests with an unknown token
        self._rate_limit = RateLimit(1, _LOGGED_PER_S)

    def caller(self, env: Mapping[str, Any], *, is_scrape: bool = False) -> Caller:
        """Return the caller of a request, from its WSGI environment.

        ``is_scrape`` marks a request for the metrics, which ``open_access`` opens to every user of
        the machine.

        Raises:
            NotAuthenticated: The token is unknown or missing, or the session has ended.
            Unavailable: The branch cannot judge a token of the cluster yet.
            Forbidden: A request that could change something has a session cookie but no CSRF token.
                Or the user of a proxy has no role.
            Misdirected: The caller would get a role that needs one of the branch's own names.
        """
        credentials = env.get("HTTP_AUTHORIZATION")
        if credentials is None:
            return self._of_session(env) or self._of_proxy(env) or self._anonymous(env, is_scrape)
        name, secret = _login_in(credentials)
        if name is not None and (user := self.policy.with_password(name, secret)):
            return self._of_session(env) or user
        if caller := self._of_token(env, secret):
            if name is not None and self.policy.logins:
                _check_not_resent(env)
            return caller
        # A proxy may pass on the credentials that it has checked itself.
        if not secret.startswith(TOKEN_PREFIX):
            if user := self._of_proxy(env):
                return self._of_session(env) or user
            if self.policy.is_public and not self.policy.has_users:
                return self._of_session(env) or self.policy.anonymous()
        self.count_unknown(env)
        if name is not None and self.policy.logins:
            self._passwords.note_wrong()
            raise NotAuthenticated("The name or the password is wrong.")
        remedy = Remedy("list-tokens")
        raise NotAuthenticated(
            f"The token is unknown, or was revoked. {remedy}, and 'cyme-branch token create' "
            "creates one."
        ).suggesting(remedy)

    def throttle(self, env: Mapping[str, Any]) -> None:
        """Wait if a request has a password while many are wrong. Call this before ``caller``."""
        name, _ = _login_in(env.get("HTTP_AUTHORIZATION", ""))
        if name is not None and self.policy.logins:
            self._passwords.wait(name, env)

    def device_cookie(self, env: Mapping[str, Any]) -> str:
        """Return the ``Set-Cookie`` header that exempts a browser from the throttle, if needed."""
        name, secret = _login_in(env.get("HTTP_AUTHORIZATION", ""))
        is_of_page = "text/html" in env.get("HTTP_ACCEPT", "") or is_browser(env)
        if name is None or not is_of_page or not self.policy.with_password(name, secret):
            return ""
        return self._passwords.cookie_for(name, env)

    @property
    def admits_operators(self) -> bool:
        """Whether the branch's own user is an operator without a token."""
        policy = self.policy
        return self.open_access and not (
            policy.has_users or policy.is_public or policy.is_read_only
        )

    def _of_token(self, env: Mapping[str, Any], token: str) -> Caller | None:
        try:
            return self.authenticate(token) if token else None
        except NotAuthenticated:
            self.count_unknown(env)
            raise

    def _of_session(self, env: Mapping[str, Any]) -> Caller | None:
        login = self.sessions.find(env)
        if login is None:
            # The page shows the session's name, so it must not act under another.
            if claims_session(env):
                raise NotAuthenticated("The session has ended. Log in again, or reload the page.")
            return None
        session, caller = login
        check_csrf(session, env)
        return caller

    def _of_proxy(self, env: Mapping[str, Any]) -> Caller | None:
        user = self.policy.of_proxy(env)
        if user is not None:
            # A page under a rebound name can set any header, and may reach us from that address.
            self.browsers.check_named(env)
        return user

    def _anonymous(self, env: Mapping[str, Any], is_scrape: bool) -> Caller:
        if self.policy.has_users:
            raise self._demand()
        if self.policy.is_public:
            return self.policy.anonymous()
        if not self.open_access:
            raise self._demand()
        if sign := sign_of_proxy(env):
            raise _refusal(f"Visitors of a proxy must log in, and this request has {sign}.")
        if is_scrape:
            return self.policy.anonymous()
        if PEER not in env or not env[PEER].is_owner:
            raise _refusal("Without a token, this branch serves only its own user and root.")
        return self.policy.owner()

    def _demand(self) -> NotAuthenticated:
        """Return the error for a caller without any credentials."""
        if self.policy.logins:
            return NotAuthenticated("This branch requires a name and a password, or a token.")
        remedy = Remedy("send-token")
        of_proxy = " A login counts only through the trusted proxy." if self.policy.proxy else ""
        return NotAuthenticated(
            f"This branch requires a token: {remedy}. 'cyme-branch token create' creates one."
            + of_proxy
        ).suggesting(remedy)

    def count_unknown(self, env: Mapping[str, Any]) -> None:
        """Count a request with an unknown token, and log it within a rate limit."""
        self.unknown_tokens += 1
        if self._rate_limit.take(self.monotonic()):
            address = env.get("REMOTE_ADDR", "?")
            count = self.unknown_tokens
            logger.warning(
                "%s sent an unknown token (%d such requests since the start)", address, count
            )


def _refusal(reason: str) -> NotAuthenticated:
    """Return the error for an anonymous caller on loopback."""
    remedy = Remedy("send-token")
    return NotAuthenticated(
        f"{reason} The branch's user creates a token with 'cyme token create NAME --role "
        f"operator'. To use it: {remedy}."
    ).suggesting(remedy)


def still_welcome(req: ApiRequest) -> Callable[[], bool]:
    """Return a function that checks whether the caller may still receive a stream.

    The check fails once the token is revoked or has expired, or the word of a proxy is old. The
    function keeps the request's headers and its peer, and not the buffers of its connection.
    """
    names = (name for name in req.env if name in _CREDENTIALS or name.startswith("HTTP_"))
    credentials = {name: req.env[name] for name in names}
    caller_of = req.caller_of
    caller = req.caller
    is_vouched = caller.is_user and req.trusts_proxy
    deadline = time.monotonic() + VOUCHED_S_MAX if is_vouched else math.inf

    def is_welcome() -> bool:
        try:
            return time.monotonic() < deadline and caller_of(credentials) == caller
        except CymeError:
            return False

    return is_welcome


def _login_in(credentials: str) -> tuple[str | None, str]:
    """Return the name and the secret in an ``Authorization`` header. Only Basic has a name."""
    scheme, _, value = credentials.partition(" ")
    match scheme.lower():
        case "bearer":
            return None, value.strip()
        case "basic":
            try:
                login = base64.b64decode(value.strip(), validate=True).decode("utf-8")
            except (binascii.Error, UnicodeDecodeError):
                return None, ""
            name, _, password = login.partition(":")
            return name, password
    return None, ""


def _check_not_resent(env: Mapping[str, Any]) -> None:
    """Refuse to queue a URL with a token that somebody has typed into a browser's prompt.

    The browser adds it to the GET of any page, and without TLS nothing shows that page's origin.
    """
    is_of_browser = str(env.get("HTTP_USER_AGENT", "")).startswith("Mozilla/")
    if is_of_browser and queues_url(env) and "HTTP_X_CSRF_TOKEN" not in env:
        raise Forbidden("To queue a URL from a browser, send 'Authorization: Bearer TOKEN'.")
