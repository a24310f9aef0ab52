"""What the API does: each operation is said once, above the method that performs it.

A resource is a class with a method for each of its operations::

    class TokensResource(Resource):
        @operation(
            "Revoke a token", "DELETE /branches/{branch}/tokens/{name}", takes=DeletionParameters
        )
        def revoke_token(self, req: ApiRequest, branch: str, name: str) -> Ok:
            self._service.tokens.revoke(branch, name, force=req.given["force"], ...)
            return Ok()

Its routes, the checks of role and parameters and its part of ``/openapi.json`` are made of that.
``cyme.api.app`` lists the resources.
"""

from __future__ import annotations

import functools
import re
import typing
from collections.abc import Callable, Iterator, Mapping
from dataclasses import field
from types import SimpleNamespace
from typing import Any, TypedDict, TypeVar
from urllib.parse import unquote_to_bytes

import falcon
import msgspec

from cyme.api.compression import compress
from cyme.api.conditions import expected_version, prefers_async
from cyme.api.inputs import Nothing
from cyme.api.parameters import BODY_BYTES_MAX, PUBLIC_BODY_BYTES_MAX, Parameters, given_parameters
from cyme.api.replies import created, encode, path_of
from cyme.controller.controller import Controller
from cyme.controller.results import Written
from cyme.lazy_dataclasses import dataclass
from cyme.models.access import Caller, Role, require
from cyme.models.records import Record

#: The path segment that makes a write asynchronous, and what stands for it in a route.
ASYNC_SEGMENT = "!"
_MAY_BE_ASYNC = f"[/{ASYNC_SEGMENT}]"

#: What stands for a slash within a name while a path is taken apart: it divides nothing.
SLASH_IN_NAME = "\0"

#: Writes and calls of workers are given up after so long, in seconds.
CALL_TIMEOUT_S = 15.0

#: Segments of the path of what is in an app; that of a consumer is longer, as it is in an instance.
_IN_APP = 3

#: The verbs that a route answers to.
_VERBS = {
    "GET": ("get", "head"),
    "PUT": ("put", "post"),
    "POST": ("post",),
    "DELETE": ("delete",),
    "ANY": ("get", "head", "post", "put", "patch", "delete", "options", "trace", "connect"),
}

T = TypeVar("T")
Responder = Callable[..., Any]


class CallContext(TypedDict):
    """What use cases are told that may ask other branches, workers and brokers."""

    caller: Caller
    timeout_s: float


class ApiRequest(falcon.Request):
    """A request, with what was found out about it before its responder runs.

    Attributes:
        caller_of: Returns who makes a request of such an environment, or raises; not set on
            public routes, as ``caller``.
        resp: Its response, for all but the status 200 and the body that the responder returns.
        given: Its parameters by name, checked, with defaults.
        is_async: Whether the answer is desired before the work is done.
        came_at: When it came, by ``time.perf_counter``.
    """

    caller: Caller
    caller_of: Callable[[Mapping[str, Any]], Caller]
    resp: falcon.Response
    given: Mapping[str, Any]
    is_async: bool
    came_at: float

    def __init__(self, env: dict[str, Any], options: falcon.RequestOptions | None = None) -> None:
        super().__init__(env, options)
        path = str(env.get("RAW_URI", "")).partition("?")[0]
        if "%2f" in path.lower():  # which ``PATH_INFO`` does not tell from a slash
            marked = re.sub("(?i)%2f", "%00", path.removesuffix("/"))
            self.path = unquote_to_bytes(marked.encode("latin-1")).decode(errors="replace")

    @property
    def call(self) -> CallContext:
        """Who asks, and how long it may take."""
        return CallContext(caller=self.caller, timeout_s=CALL_TIMEOUT_S)


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """What ``operation`` was told, defaults included."""

    summary: str
    routes: tuple[str, ...]
    role: Role | None
    takes: Parameters | None
    statuses: tuple[int, ...]
    may_be_async: bool
    headers: Mapping[str, str]
    declared_content: Mapping[str, Any] | None
    method: Responder

    @property
    def content(self) -> Mapping[str, Any]:
        """The types of the answer by media type."""
        return self.declared_content or {
            falcon.MEDIA_JSON: typing.get_type_hints(self.method)["return"]
        }

    def places(self) -> Iterator[tuple[str, str]]:
        """Return every path and verb, in lower case, that it answers to."""
        for route in self.routes:
            verb, _, path = route.partition(" ")
            for segment in ("", f"/{ASYNC_SEGMENT}"):
                template = path.replace(_MAY_BE_ASYNC, segment)
                yield from ((template, each) for each in _VERBS[verb])


def operation(
    summary: str,
    *routes: str,
    role: Role | None = None,
    is_public: bool = False,
    takes: type[msgspec.Struct] | None = Nothing,
    body_bytes_max: int = BODY_BYTES_MAX,
    statuses: tuple[int, ...] = (200,),
    headers: Mapping[str, str] | None = None,
    content: Mapping[str, Any] | None = None,
) -> Callable[[Responder], Responder]:
    """Make a method of a resource the responder of an operation.

    It is called with the request and the names in the path, once the caller may do it and the
    parameters are good. What it returns is the body of the answer, as JSON.

    Args:
        summary: What it does, as an order: 'List the apps'.
        routes: Where, as ``PUT /{app}``. GET answers to HEAD too, PUT to POST, and ANY to every
            verb. ``[/!]`` stands where ``!`` makes the operation asynchronous.
        role: The least role that may do it; if not given, viewers GET and operators do the rest.
        is_public: Whether everybody may, without a token.
        takes: Its parameters; None where the query and the body are not parameters.
        statuses: The statuses of success, the usual one first, but for the 202 of what is
            asynchronous.
        headers: Request headers that it reads, each with what it means.
        content: Types of the answer by media type, where it is not only JSON as annotated.
    """
    least = role or (Role.VIEWER if routes[0].startswith("GET ") else Role.OPERATOR)
    may_be_async = any(_MAY_BE_ASYNC in route for route in routes)
    parameters = Parameters(takes) if takes else None
    if is_public:
        body_bytes_max = PUBLIC_BODY_BYTES_MAX
    action = summary[0].lower() + summary[1:]

    def decorate(method: Responder) -> Responder:
        @functools.wraps(method)
        def respond(self: object, req: ApiRequest, resp: falcon.Response, **names: str) -> None:
            if not is_public:
                require(req.caller, least, action)
            req.is_async = may_be_async and (
                ASYNC_SEGMENT in (req.uri_template or "") or prefers_async(req)
            )
            if parameters is not None:
                req.given = parameters.accept(given_parameters(req, body_bytes_max))
            req.resp = resp
            resp.status = statuses[0]
            names = {key: name.replace(SLASH_IN_NAME, "/") for key, name in names.items()}
            body = method(self, req, **names)
            if body is not None:
                resp.data = encode(body)
                if not is_public:
                    compress(req, resp, req.caller)

        respond.operation = Operation(  # type: ignore[attr-defined] # read by routes_of
            summary=summary,
            routes=routes,
            role=None if is_public else least,
            takes=parameters,
            statuses=(*statuses, 202) if may_be_async else statuses,
            may_be_async=may_be_async,
            headers=headers or {},
            declared_content=content,
            method=method,
        )
        return respond

    return decorate


@dataclass(frozen=True, slots=True)
class Route:
    """A path and what is done there, by verbs in lower case; one with ``!`` is another path."""

    template: str
    operations: dict[str, Operation] = field(default_factory=dict)
    responders: dict[str, Responder] = field(default_factory=dict)

    @property
    def is_async(self) -> bool:
        """Whether everything there is asynchronous."""
        return ASYNC_SEGMENT in self.template

    def add_to(self, app: falcon.App[Any, Any]) -> None:
        """Serve it, with ``instance`` for ``instances`` too."""
        resource = SimpleNamespace(**{f"on_{verb}": do for verb, do in self.responders.items()})
        other = self.template.replace("/{app}/instances", "/{app}/instance")
        for template in dict.fromkeys((self.template, other)):
            app.add_route(template, resource)


def routes_of(*resources: object) -> list[Route]:
    """Return what the operations of some resources serve."""
    routes: dict[str, Route] = {}
    for resource in resources:
        for name, method in vars(type(resource)).items():
            described = getattr(method, "operation", None)
            if isinstance(described, Operation):
                for template, verb in described.places():
                    route = routes.setdefault(template, Route(template))
                    route.operations[verb] = described
                    route.responders[verb] = getattr(resource, name)
    return list(routes.values())


class Resource:
    """Answers by the use cases of a branch."""

    def __init__(self, service: Controller) -> None:
        self._service = service

    def _write(
        self,
        req: ApiRequest,
        write: Callable[..., T],
        *path: str,
        find: Callable[[], Record] | None = None,
        check: Callable[[], object] | None = None,
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> T:
        """Return what ``write`` does; if the client does not wait, answer 202 and do it later.

        What it raises then is only logged, so ``check`` is to raise at once all that is known
        before; a deletion needs none, as what is not there is as good as deleted. Conditions of the
        request are about the record that ``find`` returns. What is written stands at ``path``: an
        app, or something in it.
        """
        write = functools.partial(write, caller=req.caller, timeout_s=timeout_s)
        if find is not None:
            write = functools.partial(write, if_match=expected_version(req, find))
        if not req.is_async:
            written = write()
            if isinstance(written, Written) and written.created:
                created(req.resp, path_of(*path))
            return written
        if check is not None:
            check()

        def run() -> None:
            write()

        self._service.later(run)
        raise accepted(*path, is_gone=req.method == "DELETE")


def accepted(*path: str, is_gone: bool = False) -> falcon.HTTPStatus:
    """Return what answers 202 when it is raised, with what is known already."""
    body = {"name": path[-1], "app": path[0]}
    if len(path) > _IN_APP:
        body["instance"] = path[2]
    headers = None if is_gone else {"Location": path_of(*path)}
    return falcon.HTTPStatus(202, headers, encode(body).decode())
