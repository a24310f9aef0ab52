"""Lets Kombu connect to a Redis that forbids scripts.

A plain worker outlives such a rule, because Kombu needs a script only when it connects. The
reliable fetch reconnects after a refusal, which must not end the worker.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Any

from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.sessions.refusals import is_lasting

_SCRIPT_COMMAND = re.compile("evalsha|script", re.IGNORECASE)


def install(hooks: Hooks, kombu: Any) -> None:
    hooks.wrap(kombu.QoS, "restore_visible", _restore_visible)
    hooks.wrap(kombu.Channel, "queue_bind", _bind)


def _restore_visible(original: Any, qos: Any, *args: Any, **kwargs: Any) -> None:
    """Let Kombu's lock expire, if the script that releases it is forbidden."""
    try:
        original(qos, *args, **kwargs)
    except qos.channel.ResponseError as exc:
        if not _forbids_script(exc):
            raise


def _bind(
    original: Any,
    channel: Any,
    queue: str,
    exchange: str | None = None,
    routing_key: str = "",
    *args: Any,
    **kwargs: Any,
) -> None:
    """Bind a queue without an expiry, as before Kombu 5.7, if the script for that is forbidden."""
    bind = partial(original, channel, queue, exchange, routing_key, *args, **kwargs)
    try:
        bind()
    except channel.ResponseError as exc:
        if not _forbids_script(exc):
            raise
        channel.state.binding_delete(queue, exchange, routing_key)  # Kombu has noted it already
        channel.queue_declare(queue)
        bind()


def _forbids_script(exc: Exception) -> bool:
    return is_lasting(exc) and _SCRIPT_COMMAND.search(str(exc)) is not None
