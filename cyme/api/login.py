"""Logging in to the page, and out of it."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Annotated, Any, NoReturn

import gevent
import msgspec

from cyme.api.auth import Authenticator
from cyme.api.http.problems import Refusal
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok
from cyme.api.service.service import Service
from cyme.api.sessions import check_csrf, is_secure
from cyme.base.greenlets.rate_limit import RateLimit
from cyme.base.runtime.build import build_version
from cyme.errors import InvalidRequest, NotAuthenticated
from cyme.models.access import Caller

#: A failed login is answered after this delay, in seconds. If ``DELAYED_MAX`` are already delayed,
#: it is answered at once.
_DELAY_S = 0.5
DELAYED_MAX = 50

#: Rate limit for the login and logout events of one token: the burst size, and events per second.
#: It keeps one user from pushing the events of others out of the journal.
_EVENTS_AT_ONCE_MAX = 20
_EVENTS_PER_S = 1 / 60
_NAMES_MAX = 2_000

_TOKEN_CHARS_MAX = 512


class SessionParameters(msgspec.Struct, frozen=True):
    """The token that opens a session."""

    token: Annotated[str, msgspec.Meta(description="a token of this branch")]


class SessionReply(msgspec.Struct, frozen=True, kw_only=True):
    """The user of the page, and the branch that serves it.

    ``name`` is the name of the token, or ``local`` on an ``open`` branch, which needs no login.
    Requests that change something must send ``csrf`` in ``X-CSRF-Token``. Without a session it is
    empty and not needed. ``watches`` names the app of the workers of ``cyme watch``, if any,
    and ``broker`` is their broker, with the password masked. ``app`` is present if the token is
    only for that app. ``is_user`` means that ``name`` is a person with a password, or the user of a
    proxy. ``read_only`` tells a viewer without a token how to make changes; otherwise it is empty.
    """

    name: str
    role: str
    csrf: str
    open: bool
    branch: str
    cluster: str
    version: str
    watches: str
    app: str | msgspec.UnsetType
    broker: str
    is_user: bool
    read_only: str


class LoginResource(Resource):
    """Logging in and out.

    A failed login delays only its sender. A valid token is accepted at once, however many logins
    fail from the same address. A token has 256 random bits and cannot be guessed, so the delay only
    reduces noise.
    """

    def __init__(self, service: Service, authenticator: Authenticator) -> None:
        super().__init__(service)
        self._authenticator = authenticator
        self._sessions = authenticator.sessions
        self._delayed = 0
        self._rate_limits: dict[str, RateLimit] = {}

    @operation("Show the user of the page", "GET /admin/session", is_public=True, takes=None)
    def show_session(self, req: ApiRequest) -> SessionReply:
        caller = self._authenticator.caller(req.env)
        login = self._sessions.find(req.env)
        return self._reply(caller, login[0].csrf if login else "")

    @operation("Log in to the page", "POST /admin/session", is_public=True, takes=SessionParameters)
    def log_in(self, req: ApiRequest) -> SessionReply:
        if req.query_string:
            raise InvalidRequest.of("token", "must be in the body, because URLs end up in logs")
        token = req.given["token"]
        caller = self._authenticator.authenticate(token) if len(token) <= _TOKEN_CHARS_MAX else None
        if caller is None:
            self._refuse(req.env)
        req.caller = caller  # for the audit record
        self._sessions.end(req.env)
        session, cookie = self._sessions.begin(token, secure=is_secure(req.env))
        self._record_event("session.began", caller, f"{caller.name} logged in to the page")
        req.resp.append_header("Set-Cookie", cookie)
        return self._reply(caller, session.csrf)

    @operation("Log out of the page", "DELETE /admin/session", is_public=True, takes=None)
    def log_out(self, req: ApiRequest) -> Ok:
        login = self._sessions.find(req.env)
        if login is not None:
            session, caller = login
            req.caller = caller
            check_csrf(session, req.env)
            self._record_event("session.ended", caller, f"{caller.name} logged out of the page")
        req.resp.append_header("Set-Cookie", self._sessions.end(req.env))
        return Ok()

    def _record_event(self, kind: str, caller: Caller, reason: str) -> None:
        if len(self._rate_limits) >= _NAMES_MAX:
            self._rate_limits.clear()
        rate_limit = self._rate_limits.setdefault(
            caller.name, RateLimit(_EVENTS_AT_ONCE_MAX, _EVENTS_PER_S)
        )
        if rate_limit.take(time.monotonic()):
            self._service.parts.journal.record(kind, reason, by=caller.name, role=caller.role.label)

    def _reply(self, caller: Caller, csrf: str) -> SessionReply:
        return SessionReply(
            name=caller.name,
            role=caller.role.label,
            app=caller.app or msgspec.UNSET,
            csrf=csrf,
            open=self._authenticator.admits_operators,
            branch=self._service.branches.branch_id,
            cluster=self._service.branches.view().name,
            version=build_version(),
            watches=self._service.watching.app or "",
            broker=self._watched_broker(caller),
            is_user=caller.is_user,
            read_only=self._authenticator.policy.why_read_only(caller),
        )

    def _watched_broker(self, caller: Caller) -> str:
        """Return the broker of the watched workers, unless the caller's app has none of them."""
        workers = self._service.running_workers
        app = caller.app or self._service.watching.app
        if app is None or not workers.is_watched_app(app):
            return ""
        return workers.watched_broker.masked_url

    def _refuse(self, env: Mapping[str, Any]) -> NoReturn:
        """Refuse a login after a delay, or at once if too many are being delayed."""
        self._authenticator.count_unknown(env)
        if self._delayed >= DELAYED_MAX:
            raise Refusal(
                429,
                "Too many logins have failed. Wait a little; a valid token is accepted at once.",
                {"Retry-After": "4"},
            )
        self._delayed += 1
        try:
            gevent.sleep(_DELAY_S)
        finally:
            self._delayed -= 1
        raise NotAuthenticated(
            "This token is unknown, or was revoked. The branch's administrator can create one: "
            "cyme-branch token create NAME --role operator"
        )
