"""Derives the budget from the memory of a Redis server."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from cyme.worker_protocol.failed_tasks import BYTES_MAX

#: The transport option by which an application states its server's limit, in bytes.
LIMIT_OPTION = "cyme_maxmemory"

#: Cyme keeps nothing once this little is free, so a growing backlog finds the memory released.
RESERVE_PART = 0.2
RESERVE_BYTES_MAX = 256 * 1024 * 1024
#: Cyme takes this part of the rest. Other databases and prefixes of the server take theirs too.
FREE_PART = 0.125
#: The budget under an unknown limit, which fits the smallest hosted plans.
CAUTIOUS_BYTES = 2 * 1024 * 1024


class Memory(NamedTuple):
    """The memory of a server. None stands for a figure that the server does not report."""

    limit_bytes: int | None
    used_bytes: int | None
    client_bytes: int | None = None  # the buffers of all connections

    def budget_bytes(self, own_bytes: int) -> int:
        """Return how much Cyme may keep, if ``own_bytes`` of the used memory are its items."""
        if self.limit_bytes is None:
            return CAUTIOUS_BYTES
        reserve = min(self.limit_bytes * RESERVE_PART, RESERVE_BYTES_MAX)
        of_others = max(0, (self.used_bytes or 0) - own_bytes)
        free = max(0, self.limit_bytes - reserve - of_others)
        return min(BYTES_MAX, int(free * FREE_PART))


def memory_of(info: Mapping[str, Any], options: Mapping[str, Any]) -> Memory:
    """Read the answer to ``INFO memory``, and an application's transport options."""
    limits = [stated_limit(options), info.get("maxmemory")]
    if info.get("maxmemory") == 0:  # a host that hides the field may share its machine
        limits.append(info.get("total_system_memory"))
    limit = min(filter(None, limits), default=None)
    return Memory(limit, info.get("used_memory"), info.get("mem_clients_normal"))


def stated_limit(options: Mapping[str, Any]) -> int | None:
    """Return the limit in transport options; None unless it is a positive number."""
    limit = options.get(LIMIT_OPTION)
    return limit if type(limit) is int and limit > 0 else None
