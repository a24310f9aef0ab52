"""The middleware that writes requests into the audit record.

Every verb but GET counts as a change unless this module lists its route, so a new route is
recorded without further work. A request without a caller can only be a refusal. An entry has
no query, no body, and only a few harmless values.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterable
from http import HTTPStatus

import falcon

from cyme.api.http.requests import path_without_url
from cyme.api.operations import ApiRequest, Route
from cyme.api.service.service import Service
from cyme.base.text.urls import MASK
from cyme.models.access import Caller, Clearance
from cyme.watching.audit.rules import LOCAL_CHANGES, STRANGERS, Entry, Kind, entry_id

_TEXT_CHARS_MAX = 200
_READS = frozenset({"GET", "HEAD", "OPTIONS"})
_DENIALS = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN})

#: These requests only ask a question, or prepare a change that has an entry of its own.
_QUESTIONS = frozenset({
    "/cluster/trial", "/cluster/comparison", "/cluster/join/check", "/{app}/plan",
    "/cluster/archives/{digest}",
})  # fmt: skip

_SENDS = frozenset({
    "/{app}/tasks", "/{app}/queue/{queue}", "/{app}/queue/{queue}/{url:path}",
    "/api/task/apply/{name}", "/api/task/async-apply/{name}", "/api/task/send-task/{name}",
})  # fmt: skip

#: These hand out the secrets of a task, an app or the cluster, so they are kept like changes.
_EXPORTS = frozenset({"/cluster/backup", "/{app}/invocations", "/{app}/query/{task}/reveal"})

#: The reads whose replies show secrets to an operator's token. A list does so only with a flag.
_WITH_SECRETS = {
    **dict.fromkeys(("/", "/{app}/instances", "/{app}/schedules"), "details"),
    "/events": "rows",
    **dict.fromkeys((
        "/{app}", "/instances", "/instances/{name}", "/{app}/instances/{name}",
        "/{app}/instances/{name}/stats",
        "/instances/{name}/log", "/{app}/instances/{name}/log", "/instances/{name}/log/chunk",
        "/instances/{name}/log/tasks/{task}", "/cluster/tasks/{task}/arguments",
        "/cluster/releases", "/{app}/releases", "/{app}/releases/{number}",
        "/cluster/schedules", "/{app}/schedules/{name}",
        "/cluster/unmanaged-workers/{node}", "/cluster/adoptions/candidates",
    ), ""),
}  # fmt: skip

#: The parameters whose values are recorded. Of the others, only the names are.
_HARMLESS = frozenset({"name", "role", "guest", "app", "task", "queue", "branch", "cause"})

#: A user may paste a token where its name belongs.
_TOKEN = re.compile(r"cyme_[\w-]{30,}")


class Auditor:
    def __init__(self, service: Service, routes: Iterable[Route]) -> None:
        self._service = service
        self._actions = {
            (route.template, verb.upper()): operation.summary
            for route in routes
            for verb, operation in route.operations.items()
        }

    def process_response(
        self, req: ApiRequest, resp: falcon.Response, _resource: object, _succeeded: bool
    ) -> None:
        caller: Caller | None = getattr(req, "caller", None)
        template = _template_of(req)
        status = resp.status_code
        kind = _kind_of(req, template, status, caller)
        if kind is None:
            return
        now = self._service.events.now()
        self._service.audit.note(
            Entry(
                id=entry_id(now, secrets.token_hex(4)),
                pool=_pool_of(kind, template, caller),
                kind=kind.value,
                at=now,
                last_at=now,
                requests=1,
                caller=caller.name if caller else "",
                role=caller.role.label if caller else "",
                address=_address_of(req),
                branch=self._service.branches.branch_id,
                method=_cleaned(req.method),
                path=_cleaned(path_without_url(req.env["PATH_INFO"])),
                action=self._actions.get((template, req.method), ""),
                parameters="" if req.method in _READS else _parameters_of(req),
                status=status,
            )
        )


def _template_of(req: ApiRequest) -> str:
    template = req.uri_template or ""
    if "/{app}/instances" in template:
        return template
    return template.replace("/{app}/instance", "/{app}/instances")


def _kind_of(req: ApiRequest, template: str, status: int, caller: Caller | None) -> Kind | None:
    is_question = req.method in _READS or template in _QUESTIONS or req.given.get("dry_run")
    if status >= HTTPStatus.BAD_REQUEST:
        return Kind.REFUSAL if status in _DENIALS or not is_question else None
    if caller is None:
        return None
    if template in _SENDS:
        return Kind.SENT_TASK
    if template in _EXPORTS:
        return Kind.SECRET_READ
    if not is_question:
        return Kind.CHANGE
    flag = _WITH_SECRETS.get(template)
    has_secrets = flag is not None and (not flag or req.given.get(flag))
    return Kind.SECRET_READ if has_secrets and req.clearance is Clearance.ALL else None


def _pool_of(kind: Kind, template: str, caller: Caller | None) -> str:
    if caller is None or not (caller.has_token or caller.is_user):
        return {Kind.REFUSAL: STRANGERS, Kind.CHANGE: LOCAL_CHANGES}.get(kind, kind.value)
    is_export = kind is Kind.SECRET_READ and template in _EXPORTS
    return Kind.CHANGE.value if is_export else kind.value


def _address_of(req: ApiRequest) -> str:
    """Return the peer's address. Any client can set the header of a proxy, so it only follows."""
    address = req.remote_addr
    forwarded = req.get_header("X-Forwarded-For")
    return _cleaned(f"{address} for {forwarded.split(',')[-1].strip()}") if forwarded else address


def _parameters_of(req: ApiRequest) -> str:
    words = (
        f"{name}={value}" if name in _HARMLESS and isinstance(value, str) else name
        for name, value in req.given.items()
        if value is not False
    )
    return _cleaned(" ".join(words))


def _cleaned(text: str) -> str:
    text = _TOKEN.sub(MASK, text)[:_TEXT_CHARS_MAX]
    return text if text.isprintable() else ascii(text)[:_TEXT_CHARS_MAX]
