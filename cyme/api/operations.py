"""Declares the API's operations, each once, above the method that performs it.

A resource is a class with a method for each of its operations::

    class TokensResource(Resource):
        @operation(
            "Revoke a token", "DELETE /branches/{branch}/tokens/{name}", takes=DeletionParameters
        )
        def revoke_token(self, req: ApiRequest, branch: str, name: str) -> Ok:
            self._service.tokens.revoke(branch, name, force=req.given["force"], ...)
            return Ok()

The routes, the role and parameter checks, and ``/openapi.json`` are generated from these
declarations. ``cyme.api.app`` lists the resources.
"""

from __future__ import annotations

import functools
import re
import typing
from collections.abc import Callable, Iterator, Mapping
from types import SimpleNamespace
from typing import Any, TypedDict, TypeVar
from urllib.parse import unquote_to_bytes

import falcon
import msgspec
from msgspec import Struct, field

from cyme.api.compression import compress
from cyme.api.conditions import expected_version, prefers_async
from cyme.api.inputs import Nothing
from cyme.api.parameters import BODY_BYTES_MAX, PUBLIC_BODY_BYTES_MAX, Parameters, given_parameters
from cyme.api.replies import created, encode, path_of
from cyme.api.service.service import Service
from cyme.controller.results import Written
from cyme.models.access import Caller, Clearance, Role, require
from cyme.models.records import Record
from cyme.peers.late_branches import late_branches

#: The path segment that makes a write asynchronous, and its notation in a route.
ASYNC_SEGMENT = "!"
_MAY_BE_ASYNC = f"[/{ASYNC_SEGMENT}]"

#: Placeholder for an escaped slash in a name, so that routing does not split the path there.
SLASH_IN_NAME = "\0"

#: The header of a reply that may lack the part of some branches, because they were too slow.
LATE_HEADER = "Cyme-Missing-Branches"

#: Timeout for writes and for calls to workers, in seconds.
CALL_TIMEOUT_S = 15.0

#: Number of path segments of an object in an app. A consumer has more, as it is in an instance.
_IN_APP = 3

#: The HTTP methods that each verb of a route accepts.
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
    """The arguments for use cases that may call other branches, workers or brokers."""

    caller: Caller
    timeout_s: float


class ApiRequest(falcon.Request):
    """A request, with the attributes that are set before its responder runs.

    Attributes:
        caller_of: Returns the caller of a WSGI environment, or raises. Like ``caller``, it is not
            set on public routes.
        trusts_proxy: Whether the branch admits the users of a proxy.
        resp: The response, for setting headers or another status. The responder returns the body.
        given: The validated parameters by name, with defaults.
        is_async: Whether the client wants the answer before the work is done.
        came_at: The arrival time, from ``time.perf_counter``.
        confine: For the token of an app, runs the responder within that app (``api.scopes``).
    """

    caller: Caller
    caller_of: Callable[[Mapping[str, Any]], Caller]
    trusts_proxy: bool = False
    resp: falcon.Response
    given: Mapping[str, Any]
    is_async: bool
    came_at: float
    confine: Callable[[Callable[[], object], Mapping[str, str]], object]

    def __init__(self, env: dict[str, Any], options: falcon.RequestOptions | None = None) -> None:
        super().__init__(env, options)
        self.given = {}
        path = str(env.get("RAW_URI", "")).partition("?")[0]
        if "%2f" in path.lower():  # ``PATH_INFO`` does not distinguish it from a slash
            escaped = re.sub("(?i)%2f", "%00", path.removesuffix("/"))
            self.path = unquote_to_bytes(escaped.encode("latin-1")).decode(errors="replace")

    @property
    def call(self) -> CallContext:
        """The caller and the timeout, as keyword arguments for a use case."""
        return CallContext(caller=self.caller, timeout_s=CALL_TIMEOUT_S)

    @property
    def clearance(self) -> Clearance:
        """Which secrets the reply may contain: the caller's, or none with ``masked``."""
        return Clearance.NONE if self.given.get("masked") else self.caller.clearance


class Operation(Struct, frozen=True, kw_only=True):
    """The arguments of ``operation``, with their defaults applied."""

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

    def endpoints(self) -> Iterator[tuple[str, str]]:
        """Yield every path and lower-case verb that the operation serves."""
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

    The method is called with the request and the names in the path, after the caller's role and the
    parameters have been checked. Its return value is the JSON body of the response.

    Args:
        summary: The operation in the imperative: 'List the apps'.
        routes: Verbs and paths, such as ``PUT /{app}``. GET also accepts HEAD, PUT also accepts
            POST, and ANY accepts every verb. ``[/!]`` shows where ``!`` makes it asynchronous.
        role: The minimum role. The default is viewer for GET, and operator for other verbs.
        is_public: Whether the operation needs no token.
        takes: The struct of its parameters; None if the query and the body are not parameters.
        statuses: The success statuses, the usual one first, without the 202 of asynchronous writes.
        headers: The request headers that it reads, each with a description.
        content: The response types by media type, if they differ from the annotated JSON type.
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
            with late_branches() as late:
                if is_public or req.caller.app is None:
                    body = method(self, req, **names)
                else:
                    body = req.confine(lambda: method(self, req, **names), names)
            if late and not is_public and req.method in {"GET", "HEAD"}:
                resp.set_header(LATE_HEADER, ", ".join(sorted(late)))
            if body is not None:
                resp.data = encode(body)
                if not is_public:
                    compress(req, resp, req.clearance)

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


class Route(Struct, frozen=True):
    """A path and its operations by lower-case verb. A path with ``!`` is a separate route."""

    template: str
    operations: dict[str, Operation] = field(default_factory=dict)
    responders: dict[str, Responder] = field(default_factory=dict)

    @property
    def is_async(self) -> bool:
        """Whether the path makes all its operations asynchronous."""
        return ASYNC_SEGMENT in self.template

    def add_to(self, app: falcon.App[Any, Any]) -> None:
        """Add the route to a falcon app, with ``instance`` as an alias of ``instances``."""
        resource = SimpleNamespace(**{f"on_{verb}": do for verb, do in self.responders.items()})
        other = self.template.replace("/{app}/instances", "/{app}/instance")
        for template in dict.fromkeys((self.template, other)):
            app.add_route(template, resource)


def routes_of(*resources: object) -> list[Route]:
    """Return the routes of the operations of some resources."""
    routes: dict[str, Route] = {}
    for resource in resources:
        for name, method in vars(type(resource)).items():
            described = getattr(method, "operation", None)
            if isinstance(described, Operation):
                for template, verb in described.endpoints():
                    route = routes.setdefault(template, Route(template))
                    route.operations[verb] = described
                    route.responders[verb] = getattr(resource, name)
    return list(routes.values())


class Resource:
    """The base class of resources, which answer by calling the branch's use cases."""

    def __init__(self, service: Service) -> None:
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
        """Return the result of ``write``. For an asynchronous request, answer 202 and write later.

        An error of a later write is only logged, so ``check`` must raise every error that can be
        known in advance. A deletion needs no check, because a missing object is as good as deleted.
        The request's conditions apply to the record that ``find`` returns. ``path`` has the path
        segments of the written object, which is an app or an object in an app.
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

        self._service.background.run(run)
        raise accepted(*path, is_gone=req.method == "DELETE")


def accepted(*path: str, is_gone: bool = False) -> falcon.HTTPStatus:
    """Return the 202 response to raise, with the names that are already known."""
    body = {"name": path[-1], "app": path[0]}
    if len(path) > _IN_APP:
        body["instance"] = path[2]
    headers = None if is_gone else {"Location": path_of(*path)}
    return falcon.HTTPStatus(202, headers, encode(body).decode())
