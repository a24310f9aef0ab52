"""What a message says about the last time that it returned from a dead worker."""

from __future__ import annotations

from typing import Any, NamedTuple

#: The property of a message with its ``Return``. Tasks see no properties, and retries copy none.
RETURNED = "cyme_returned"

#: The proofs of a worker's death.
ENDED = "ended"
REBOOTED = "rebooted"
SILENT = "silent"

#: After this many deaths during its runs, a task waits for the visibility timeout.
DEATHS_MAX = 3


class Return(NamedTuple):
    """A return of a message.

    Attributes:
        node: The node name of the dead worker.
        reason: The proof of its death.
        at: The time, in seconds since 1970 UTC.
        deaths: How many workers have died while they ran the task.
    """

    node: str
    reason: str
    at: float
    deaths: int = 0


def return_of(properties: Any) -> Return | None:
    """Return the last return of a message; None if it had none."""
    if not isinstance(properties, dict) or RETURNED not in properties:
        return None
    try:
        node, reason, at, deaths = properties[RETURNED][:4]
        return Return(str(node), str(reason), float(at), int(deaths))
    except (KeyError, TypeError, ValueError):
        return None
