"""Logging in to the page, and out of it."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Annotated, Any, NoReturn

import gevent
import msgspec

from cyme.api.auth import Authenticator
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok
from cyme.api.sessions import check_csrf, is_secure
from cyme.build import build_version
from cyme.controller.controller import Controller
from cyme.errors import InvalidRequest, NotAuthenticated
from cyme.greenlets.rate_limit import RateLimit
from cyme.http.problems import Refusal
from cyme.models.access import Caller

#: A failed login is answered after so long, in seconds; beyond so many at a time at once.
_DELAY_S = 0.5
DELAYED_MAX = 50

#: Of one token so many logins and logouts are told of at once, and then so many a second: nobody
#: pushes what others did out of the journal.
_TOLD_AT_ONCE_MAX = 20
_TOLD_PER_S = 1 / 60
_NAMES_MAX = 2_000

_TOKEN_CHARS_MAX = 512


class SessionParameters(msgspec.Struct, frozen=True):
    """What opens a session."""

    token: Annotated[str, msgspec.Meta(description="a token of this branch")]


class SessionReply(msgspec.Struct, frozen=True, kw_only=True):
    """Who uses the page, on which branch.

    ``name`` is the name of the token, or ``local`` on a branch that is ``open``, which needs no
    login. Requests that change something show ``csrf`` in ``X-CSRF-Token``; it is empty without a
    session, where none is needed.
    """

    name: str
    role: str
    csrf: str
    open: bool
    branch: str
    cluster: str
    version: str


class LoginResource(Resource):
    """Logging in and out.

    A failed login costs its sender time and nobody else: whoever shows a good token is let in at
    once, however many others fail beside it from the same address. A token is 256 bits of chance,
    so the delay is there to keep the noise down and not because anyone could guess.
    """

    def __init__(self, service: Controller, authenticator: Authenticator) -> None:
        super().__init__(service)
        self._authenticator = authenticator
        self._sessions = authenticator.sessions
        self._delayed = 0
        self._rate_limits: dict[str, RateLimit] = {}

    @operation("Show the user of the page", "GET /admin/session", is_public=True, takes=None)
    def show_session(self, req: ApiRequest) -> SessionReply:
        caller = self._authenticator.caller(req.env)
        found = self._sessions.find(req.env)
        return self._reply(caller, found[0].csrf if found else "")

    @operation("Log in to the page", "POST /admin/session", is_public=True, takes=SessionParameters)
    def log_in(self, req: ApiRequest) -> SessionReply:
        if req.query_string:
            raise InvalidRequest.of("token", "must be in the body, because URLs end up in logs")
        token = req.given["token"]
        caller = self._authenticator.authenticate(token) if len(token) <= _TOKEN_CHARS_MAX else None
        if caller is None:
            self._refuse(req.env)
        self._sessions.end(req.env)
        session, cookie = self._sessions.begin(token, secure=is_secure(req.env))
        self._tell("session.began", caller, f"{caller.name} logged in to the page")
        req.resp.append_header("Set-Cookie", cookie)
        return self._reply(caller, session.csrf)

    @operation("Log out of the page", "DELETE /admin/session", is_public=True, takes=None)
    def log_out(self, req: ApiRequest) -> Ok:
        found = self._sessions.find(req.env)
        if found is not None:
            session, caller = found
            check_csrf(session, req.env)
            self._tell("session.ended", caller, f"{caller.name} logged out of the page")
        req.resp.append_header("Set-Cookie", self._sessions.end(req.env))
        return Ok()

    def _tell(self, kind: str, caller: Caller, reason: str) -> None:
        if len(self._rate_limits) >= _NAMES_MAX:
            self._rate_limits.clear()
        rate_limit = self._rate_limits.setdefault(
            caller.name, RateLimit(_TOLD_AT_ONCE_MAX, _TOLD_PER_S)
        )
        if rate_limit.take(time.monotonic()):
            self._service.tell_session(kind, caller, reason)

    def _reply(self, caller: Caller, csrf: str) -> SessionReply:
        return SessionReply(
            name=caller.name,
            role=caller.role.label,
            csrf=csrf,
            open=self._authenticator.open_access,
            branch=self._service.branches.branch_id,
            cluster=self._service.branches.view().name,
            version=build_version(),
        )

    def _refuse(self, env: Mapping[str, Any]) -> NoReturn:
        """Refuse a login after a while, or at once where too many fail at this moment."""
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
