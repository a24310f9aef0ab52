"""Names a worker's process at Redis, so that its branch can find out whether it still lives."""

from __future__ import annotations

import os
from hashlib import blake2b
from typing import NamedTuple

from cyme.worker_protocol import system

_KEY_BYTES = 8


class Identity(NamedTuple):
    """A process. No field contains a space.

    Attributes:
        boot: The kernel's id of the machine's boot.
        namespace: The namespace of its pid, which differs between containers.
        leader: The pid of the leader of its Unix session, which its pool shares.
        started: Its start, as in ``system.LivingProcess``. Pids are reused.
    """

    node: str
    host: str
    boot: str
    namespace: str
    pid: int
    leader: int
    started: int

    @classmethod
    def of_this_process(cls, node: str = "") -> Identity:
        return cls(
            node="".join(node.split()),
            host="".join(os.uname().nodename.split()),
            boot=system.boot_id(),
            namespace=system.pid_namespace(),
            pid=os.getpid(),
            leader=os.getsid(0),
            started=system.own_start(),
        )

    @property
    def key(self) -> str:
        """A short name of the process, whatever its node name is."""
        return blake2b(repr(self[1:]).encode(), digest_size=_KEY_BYTES).hexdigest()


class Session(NamedTuple):
    """The session of one connection of a worker, which numbers its connections."""

    number: int
    worker: Identity

    @classmethod
    def parse(cls, mark: bytes) -> Session:
        """Return the session of a mark. A later version of Cyme may append fields."""
        number, node, host, boot, namespace, pid, leader, started = mark.decode().split(" ")[:8]
        worker = Identity(node, host, boot, namespace, int(pid), int(leader), int(started))
        return cls(int(number), worker)

    @property
    def mark(self) -> str:
        return " ".join(map(str, (self.number, *self.worker)))

    @property
    def id(self) -> str:
        """The beginning of the tags of its deliveries. A colon and a number follow."""
        return f"{self.worker.key}-{self.number}"
