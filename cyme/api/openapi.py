"""Generates the OpenAPI 3.1 document from the API's operations and types."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any

import falcon
import msgspec

from cyme.api.history.task_filters import TaskFilterParameters
from cyme.api.http.problems import MEDIA_TYPE as PROBLEM_TYPE
from cyme.api.http.problems import Problem
from cyme.api.operations import ApiRequest, Operation, Route, operation
from cyme.version import __version__

_RELEASED_NAMES = {
    "WorkerListParameters.details": "ListParameters.details",
    "TimedStopParameters.stop_timeout": "StopParameters.stop_timeout",
    **{
        f"StateCountParameters.{name}": f"TaskFilterParameters.{name}"
        for name in TaskFilterParameters.__struct_fields__
    },
}
_NAME_IN_PATH = re.compile(r"{(\w+)(?::\w+)?}")
_FORM = "application/x-www-form-urlencoded"

#: Verbs that the document omits. OpenAPI has no CONNECT, and HEAD mirrors GET.
_VERBS_NOT_DESCRIBED = frozenset({"connect", "head"})

_STATUSES = {
    200: "Success.",
    201: "The object was created.",
    202: "The request is accepted and will be carried out.",
    304: "The client's copy is up to date.",
}


class DescriptionResource:
    """Serves the OpenAPI document of some routes. It is generated once, at the first request."""

    def __init__(self, routes: Sequence[Route]) -> None:
        self._routes = routes

    @cached_property
    def _document(self) -> dict[str, Any]:
        return describe(self._routes)

    @operation("Describe the API", "GET /openapi.json")
    def show(self, req: ApiRequest) -> dict[str, Any]:
        if req.root_path:
            return {**self._document, "servers": [{"url": req.root_path}]}
        return self._document


def describe(routes: Sequence[Route]) -> dict[str, Any]:
    schemas = _Schemas([each for route in routes for each in route.operations.values()])
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Cyme",
            "version": __version__,
            "description": "Manages clusters of Celery worker instances.",
            "license": {"name": "BSD-3-Clause", "identifier": "BSD-3-Clause"},
        },
        "security": [{"bearer": []}, {"basic": []}, {}],
        "paths": {
            _path(route.template): {
                verb: _operation(schemas, route, verb, described)
                for verb, described in route.operations.items()
                if verb not in _VERBS_NOT_DESCRIBED
            }
            for route in routes
        },
        "components": {
            "schemas": schemas.components,
            "parameters": schemas.parameters,
            "securitySchemes": {
                "bearer": {"type": "http", "scheme": "bearer"},
                "basic": {
                    "type": "http",
                    "scheme": "basic",
                    "description": "A user's name and password, or any name and a token.",
                },
            },
        },
    }


class _Schemas:
    """The JSON schemas of all parameters and replies."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        taken = {each.takes.type: each.takes for each in operations if each.takes}
        given = [of for each in operations for of in each.content.values()]
        types = list({repr(each): each for each in [*taken, *given, Problem]}.values())
        schemas, self.components = msgspec.json.schema_components(
            types, ref_template="#/components/schemas/{name}"
        )
        self._by_type = {repr(each): schema for each, schema in zip(types, schemas, strict=True)}
        #: The query parameters, keyed by ``Struct.field``.
        self.parameters: dict[str, Any] = {}
        for kind, parameters in taken.items():
            for name, schema in self.components[kind.__name__]["properties"].items():
                rule = parameters.rules[name]
                entry: dict[str, Any] = {"name": name, "in": "query"}
                if rule.is_map:
                    entry["content"] = {falcon.MEDIA_JSON: {"schema": schema}}
                else:
                    entry["schema"] = schema
                if rule.is_list:
                    entry |= {"style": "form", "explode": False}
                self.parameters[_parameter_name(kind, name)] = entry

    def content(self, types: Mapping[str, Any]) -> dict[str, Any]:
        """Return the OpenAPI ``content`` object for a body's types, given by media type."""
        return {media: {"schema": self._by_type[repr(each)]} for media, each in types.items()}


def _operation(schemas: _Schemas, route: Route, verb: str, described: Operation) -> dict[str, Any]:
    slug = re.sub(r"\W+", "_", route.template).strip("_") or "root"
    entry: dict[str, Any] = {
        "summary": described.summary,
        "operationId": f"{verb}_{'async_' if route.is_async else ''}{slug}",
        "parameters": _parameters(route.template, described),
        "responses": _responses(schemas, described),
        "x-cyme-role": described.role.label if described.role else "anybody",
    }
    if described.role is None:
        entry["security"] = []
    if described.takes is None:
        if described.role is not None:
            content: dict[str, Any] = {"*/*": {"schema": {}}}
            entry["requestBody"] = {
                "description": "The body is forwarded unchanged.",
                "content": content,
            }
    elif verb != "get" and described.takes.rules:
        kind = described.takes.type
        entry["requestBody"] = {"content": schemas.content({falcon.MEDIA_JSON: kind, _FORM: kind})}
    return entry


def _parameters(template: str, described: Operation) -> list[dict[str, Any]]:
    in_path = [
        {"name": name, "in": "path", "required": True, "schema": {"type": "string"}}
        for name in _NAME_IN_PATH.findall(template)
    ]
    in_headers = [
        {"name": name, "in": "header", "description": text, "schema": {"type": "string"}}
        for name, text in described.headers.items()
    ]
    if described.takes is None:
        return in_path + in_headers
    names = (_parameter_name(described.takes.type, name) for name in described.takes.rules)
    return in_path + in_headers + [{"$ref": f"#/components/parameters/{name}"} for name in names]


def _parameter_name(kind: type, name: str) -> str:
    """Return the name of a parameter's component. Generated clients depend on it."""
    full_name = f"{kind.__name__}.{name}"
    return _RELEASED_NAMES.get(full_name, full_name)


def _responses(schemas: _Schemas, described: Operation) -> dict[str, Any]:
    content = schemas.content(described.content)
    responses: dict[str, Any] = {
        str(status): {"description": _STATUSES[status], "content": content}
        for status in sorted(described.statuses)
    }
    if described.may_be_async:
        del responses["202"]["content"]
    if "304" in responses:
        del responses["304"]["content"]
    responses["default"] = {
        "description": "An error in the format of RFC 9457.",
        "content": schemas.content({PROBLEM_TYPE: Problem}),
    }
    return responses


def _path(template: str) -> str:
    """Return a path as OpenAPI writes it, with the trailing slash of the reference."""
    path = _NAME_IN_PATH.sub(r"{\1}", template)
    return path if path.endswith(("/", ".json", "{url}")) else path + "/"
