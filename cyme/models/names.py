"""Names of apps, instances, queues and branches.

A name becomes a directory, a node name and a routing key, so it is validated once, here, before it
is used.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable
from functools import lru_cache

from cyme.errors import InvalidRequest

NAME_CHARS_MAX = 128

_STAND_IN = "-trial"

#: Top-level paths of the HTTP API, which no app may take.
RESERVED_APP_NAMES = frozenset({
    "admin", "branches", "cluster", "events", "healthz", "instances", "metrics", "openapi.json",
    "ping", "queues", "readyz", "static",
})  # fmt: skip

#: Path segments that the HTTP API uses in the position of a schedule's name.
RESERVED_SCHEDULE_NAMES = frozenset({"take-over"})

#: Every instance consumes from its own queue, named with this prefix and the instance's name.
#: Cyme never deletes it, even if it is empty. RabbitMQ's test for that ignores the tasks of a
#: stopping worker. And a sender does not declare a queue twice, so its next messages would be lost.
DIRECT_QUEUE_PREFIX = "dq."

#: The app that has the queues and tasks of the workers that a branch only watches.
WATCHED_APP = "watched"

_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]*\Z")


def check_name(kind: str, name: str) -> str:
    """Return a valid name unchanged, or raise ``InvalidRequest``.

    A name has 1 to 128 ASCII letters, digits, ``.``, ``_`` and ``-``. It does not begin with ``.``
    or ``-``.
    """
    if not name:
        raise InvalidRequest.of("name", f"the name of {_article(kind)} is empty")
    if len(name) > NAME_CHARS_MAX:
        raise InvalidRequest.of(
            "name",
            f"the name of {_article(kind)} has {len(name)} characters; "
            f"at most {NAME_CHARS_MAX} are allowed",
        )
    if _NAME.match(name) is None:
        raise InvalidRequest.of(
            "name",
            f"{name!r} is not a name for {_article(kind)}: use letters, digits, '.', '_' and '-', "
            "and begin with a letter, a digit or '_'",
        )
    if kind == "app" and name in RESERVED_APP_NAMES:
        raise InvalidRequest.of("name", f"{name!r} is reserved; choose another name for the app")
    if kind == "schedule" and name in RESERVED_SCHEDULE_NAMES:
        raise InvalidRequest.of("name", f"{name!r} is reserved; choose another name")
    if kind == "queue" and name.startswith(DIRECT_QUEUE_PREFIX):
        raise InvalidRequest.of(
            "name",
            f"{name!r} begins with {DIRECT_QUEUE_PREFIX!r}, which is reserved for the direct "
            "queues of instances; choose another name for the queue",
        )
    return name


def direct_queue(instance: str) -> str:
    return DIRECT_QUEUE_PREFIX + instance


def node_name(instance: str, branch: str) -> str:
    """Return the Celery node name of ``instance`` as run by ``branch``.

    The name includes the branch because an instance has two workers during a move, and commands
    and events must tell them apart.
    """
    return f"{instance}@{branch}"


def _article(kind: str) -> str:
    return f"an {kind}" if kind[0] in "aeiou" else f"a {kind}"


def stand_in_name(model: str) -> str:
    """Return the name of the instance that tries a release for a stopped instance, or an app."""
    return f"{model[: NAME_CHARS_MAX - len(_STAND_IN)]}{_STAND_IN}"


def is_stand_in(name: str, queues: tuple[str, ...]) -> bool:
    """Return whether a release created an instance. It consumes only from its direct queue."""
    return name.endswith(_STAND_IN) and queues == (direct_queue(name),)


def as_name(text: str) -> str:
    """Return a valid name as it is, and for any other text a valid name that resembles it.

    Other branches refuse a whole record if one of its lists of instances has an invalid name.
    """
    if _NAME.match(text) and len(text) <= NAME_CHARS_MAX:
        return text
    words = re.findall(r"\w+", text[: NAME_CHARS_MAX // 2], re.ASCII)
    return "-".join([*words, f"{zlib.crc32(ascii(text).encode()):08x}"])


@lru_cache(maxsize=4_096)  # each event is asked several times
def worker_id_of(node: str, process: str | int | None) -> str:
    """Return the id of a worker at its broker, given the identity that it states or its pid."""
    return f"{node}#{process}" if process else node


def node_of(worker: str) -> str:
    """Return the node name in the id of a worker. A node name stays as it is."""
    node, _, process = worker.rpartition("#")
    return node if node and process.isalnum() else worker


def group_name(queues: Iterable[str], announced: str = "") -> str:
    """Return the name of a worker's group; empty if the worker has neither a name nor a queue."""
    name = announced or "+".join(sorted(set(queues)))
    # A browser or a proxy would resolve such a name in a path, and reach the app in its place.
    return f"({name})" if name in {".", ".."} else name
