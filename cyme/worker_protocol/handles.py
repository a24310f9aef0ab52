"""The journal of the messages that a worker has taken from SQS, with their receipt handles.

A journal is a file of JSON lines in the folder ``handles`` of the local channel. Its first line
names the worker. Each later line has the ``number`` of a message and some of its fields, or only
its number if the worker no longer has that message. Or it has the worker's open ``polls``.

The worker locks a file beside the journal before it starts its pool, whose processes inherit the
lock. The kernel ends the lock with the last of them, so a free lock proves that all have ended.
"""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from typing import Any

from cyme.worker_protocol import system

#: SQS hides a message for at most this many seconds after a worker has received it.
HIDDEN_S_MAX = 12 * 3600

#: In a worker's answer to ``stats``: for how many seconds it can keep a message hidden.
HIDES_KEY = "cyme_hides_messages_s"


@dataclass
class Handle:
    """A message that a worker has taken.

    Attributes:
        number: Its key in the journal.
        receipt: Its receipt handle, which lets anyone with the queue's rights change or delete it.
        until: When SQS shows it again, in seconds since 1970.
        uuid: The id of its task; empty if that is not known.
        runs: Whether its task has begun and not ended.
    """

    number: int
    message_id: str
    receipt: str
    queue: str
    url: str
    until: float
    uuid: str = ""
    name: str = ""
    runs: bool = False


@dataclass
class Journal:
    """What a journal records: the worker's node name, its machine's boot, and its messages.

    Attributes:
        polls: When the open poll of each queue ends, in seconds since 1970.
    """

    hostname: str
    boot_id: str
    handles: list[Handle]
    polls: dict[str, float] = field(default_factory=dict)

    def as_bytes(self) -> bytes:
        head = line_of(hostname=self.hostname, boot_id=self.boot_id, polls=self.polls)
        return b"".join([head, *(line_of(**asdict(each)) for each in self.handles)])

    @classmethod
    def from_bytes(cls, data: bytes) -> Journal:
        """Read a journal up to its first damaged line, which a power cut or a full disk leaves."""
        head: dict[str, Any] = {}
        entries_by_number: dict[int, dict[str, Any]] = {}
        with suppress(ValueError, KeyError, TypeError):
            for line in map(json.loads, data.splitlines()):
                if "polls" in line:
                    head.update(line)
                elif len(line) == 1:
                    entries_by_number.pop(line["number"], None)
                else:
                    entries_by_number.setdefault(line["number"], {}).update(line)
        names = {each.name for each in fields(Handle)}
        handles = [
            Handle(**{name: each[name] for name in names})
            for each in entries_by_number.values()
            if names <= each.keys()
        ]
        return cls(
            head.get("hostname", ""), head.get("boot_id", ""), handles, head.get("polls", {})
        )


def line_of(**values: object) -> bytes:
    return json.dumps(values).encode() + b"\n"


def lock_of(journal: Path) -> Path:
    return journal.with_name(f".{journal.name}.lock")


def boot_id() -> str:
    return system.boot_id()
