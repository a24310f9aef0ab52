"""Lets Kombu connect to a Redis that forbids scripts.

A plain worker outlives such a rule, because Kombu needs a script only when it connects. The
reliable fetch reconnects after a refusal, which must not end the worker.
"""

from __future__ import annotations

import re
from typing import Any

from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.sessions.refusals import is_lasting

_SCRIPT_COMMAND = re.compile("evalsha|script", re.IGNORECASE)


def install(hooks: Hooks, kombu: Any) -> None:
    hooks.wrap(kombu.QoS, "restore_visible", _restore_visible)
    hooks.wrap(kombu.Channel, "_queue_bind", _bind)


def _restore_visible(original: Any, qos: Any, *args: Any, **kwargs: Any) -> None:
    """Let Kombu's lock expire, if the script that releases it is forbidden."""
    try:
        original(qos, *args, **kwargs)
    except qos.channel.ResponseError as exc:
        if not _forbids_script(exc):
            raise


def _bind(original: Any, channel: Any, exchange: str, key: str, pattern: str, queue: str) -> None:
    """Bind a queue without an expiry, as before Kombu 5.7, if the script for that is forbidden."""
    try:
        original(channel, exchange, key, pattern, queue)
    except channel.ResponseError as exc:
        if not _forbids_script(exc):
            raise
        vars(channel).get("_expires", {}).pop(queue, None)
        original(channel, exchange, key, pattern, queue)


def _forbids_script(exc: Exception) -> bool:
    return is_lasting(exc) and _SCRIPT_COMMAND.search(str(exc)) is not None
