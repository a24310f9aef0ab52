"""Adds the arguments in their full depth to ``task-received``, where Celery's text has gaps.

The messages of senders in other languages have no such text at all.

Every reader of the broker's events gets them. So a worker does this only while a branch asks for
it, which a branch does only if the app shows arguments. Celery's own fields stay as they are.
"""

from __future__ import annotations

import time
from typing import Any

from celery.utils.saferepr import saferepr
from celery.worker.state import SOFTWARE_INFO

from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.arguments import (
    DEEP_CHARS_MAX,
    DEEP_COMMAND,
    DEEP_S,
    DEEP_UNTIL_FIELD,
    is_same_text,
)

LEVELS_MAX = 32

#: The arguments of a larger message are not written, because they hardly fit.
BODY_BYTES_MAX = 4 * DEEP_CHARS_MAX


def install(hooks: Hooks) -> None:
    hooks.after(lambda: _report_until(0.0))
    hooks.on_withdrawal(lambda: SOFTWARE_INFO.pop(DEEP_UNTIL_FIELD, None))
    hooks.add_command(DEEP_COMMAND, lambda _panel: _report_until(time.time() + DEEP_S))
    hooks.on_event(["task-received"], _add_arguments)


def _report_until(moment: float) -> dict[str, float]:
    SOFTWARE_INFO[DEEP_UNTIL_FIELD] = moment  # each heartbeat has these fields
    return {"ok": moment}


def _add_arguments(request: Any, fields: dict[str, Any]) -> None:
    for name in ("args", "kwargs"):
        header = fields.get(name)
        if request.request_dict.get(f"{name}repr") is None:
            if _is_wanted(request) and (whole := _whole(getattr(request, name), "(")):
                fields[f"cyme_{name}"] = whole
        elif isinstance(header, str) and "..." in header and _is_wanted(request):
            value = getattr(request, name)
            usual = saferepr(value, getattr(request.app.amqp, f"{name}repr_maxsize"))
            if is_same_text(header, usual) and (whole := _whole(value, header)):
                fields[f"cyme_{name}"] = whole


def _is_wanted(request: Any) -> bool:
    is_asked = time.time() < SOFTWARE_INFO.get(DEEP_UNTIL_FIELD, 0.0)
    return is_asked and len(request.message.body) <= BODY_BYTES_MAX


def _whole(value: Any, header: str) -> str:
    """Return the text of a value; empty if it does not fit. A part could lack what Celery's has."""
    if isinstance(value, list) and header.startswith("("):
        value = tuple(value)  # as its sender had it
    text: str = saferepr(value, 2 * DEEP_CHARS_MAX, LEVELS_MAX)
    return text if len(text) <= DEEP_CHARS_MAX else ""
