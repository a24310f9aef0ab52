"""Writes and reads messages with the serializers that the application has registered with kombu."""

# ruff: noqa: PLC0415 - Celery may be missing

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from typing import Any


def serialized(app: Any, body: str) -> dict[str, Any]:
    """Return a body, given as JSON, in a format that the application accepts; or why not."""
    from kombu.exceptions import EncodeError
    from kombu.serialization import dumps, registry

    accepted = app.conf.accept_content  # names of serializers, or content types
    usable = [
        name
        for name in (app.conf.task_serializer, *registry.name_to_type)
        if name in registry._encoders  # noqa: SLF001 - nothing public lists them
        and (name in accepted or registry.name_to_type[name] in accepted)
    ]
    if not usable:
        return {"why": f"kombu has no serializer for {', '.join(accepted)} (accept_content)"}
    try:
        content_type, encoding, data = dumps(json.loads(body), serializer=usable[0])
    except EncodeError as exc:
        return {"why": f"its serializer {usable[0]} raised {exc}"}
    raw = data if isinstance(data, bytes) else data.encode(encoding or "utf-8")
    return {"body": b64encode(raw).decode(), "type": content_type, "encoding": encoding}


def decoded(app: Any, message: list[str]) -> dict[str, Any]:
    """Return the body of a message in a format that the application accepts; or why not."""
    from kombu.exceptions import ContentDisallowed, DecodeError
    from kombu.serialization import loads, prepare_accept_content

    body, content_type, encoding = message
    accepted = prepare_accept_content(app.conf.accept_content)
    try:
        return {"body": loads(b64decode(body), content_type, encoding, accept=accepted)}
    except (ContentDisallowed, DecodeError) as exc:
        return {"why": str(exc)}
