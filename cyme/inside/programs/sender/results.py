"""Reads the results of tasks from the application's own result backend."""

# ruff: noqa: PLC0415 - Celery may be missing

from __future__ import annotations

import json
from typing import Any


def plain(value: Any) -> Any:
    """Convert a value that JSON cannot represent to a list or a string."""
    if isinstance(value, (set, frozenset, tuple)):
        return list(value)
    if isinstance(value, (bytes, bytearray)):
        return bytes(value).decode("utf-8", "replace")
    return str(value)


def as_json(meta: Any) -> Any:
    """Return a backend's metadata of a task in a JSON-serializable form."""
    result = meta.get("result")
    if isinstance(result, BaseException):
        message = [str(part) for part in result.args]
        result = {"exc_type": type(result).__name__, "exc_message": message}
    try:
        json.dumps(result, default=plain)
    except (TypeError, ValueError, RecursionError):  # non-string keys, or a circular reference
        result = repr(result)
    return {
        "status": str(meta.get("status")),
        "result": result,
        "traceback": None if meta.get("traceback") is None else str(meta["traceback"]),
    }


def why_not_kept(app: Any) -> str:
    """Return why the application keeps no results that Cyme can read; empty if it keeps them."""
    from celery.backends.base import DisabledBackend
    from celery.backends.rpc import RPCBackend

    if isinstance(app.backend, DisabledBackend):
        return "the application has no result_backend, so results are not kept"
    if isinstance(app.backend, RPCBackend):
        return "the application returns results to the sender (rpc://) and does not store them"
    return ""


def meta_of(app: Any, task_id: str) -> Any:
    """Return the backend's metadata of a task. An unreadable result counts as a failure."""
    from kombu.exceptions import KombuError

    try:
        return app.backend.get_task_meta(task_id, cache=False)
    except KombuError as exc:
        unreadable = {"exc_type": "ResultUnreadable", "exc_message": [str(exc)]}
        return {"status": "FAILURE", "result": unreadable}


def aborted(app: Any, task_id: str) -> dict[str, Any]:
    """Store the state that ``AbortableTask.is_aborted`` looks for."""
    why = why_not_kept(app)
    if why:
        return {"why": why}
    app.backend.store_result(task_id, None, "ABORTED")
    return {}


def results(app: Any, ids: list[str]) -> dict[str, Any]:
    note = why_not_kept(app)
    if note:
        return {"found": {}, "note": note}
    metas = {each: meta_of(app, each) for each in ids}
    return {
        "found": {
            each: as_json(meta) for each, meta in metas.items() if meta.get("status") != "PENDING"
        }
    }
