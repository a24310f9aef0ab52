"""Lets clusters that do not know each other send an equal schedule as one.

The pods of a rolling update are such clusters. Each creates the schedule on an empty disk, so each
*replica* begins with its own rhythm and its own ids of runs. They only share the broker's lease.

Laws:

* the holder commits a checkpoint with the runs of a schedule, and no replica sends a run that was
  due before it. So no run is sent twice;
* a replica continues at another cluster's checkpoint, even at one from before its own creation. So
  no run is lost between two pods;
* it takes the rhythm and the ids from that checkpoint, so it recognizes the runs of the others;
* a cluster's own checkpoint never changes its record, so a resumed schedule counts from then.
  Neither does another cluster's checkpoint from before the resume.
"""

from __future__ import annotations

import json
from hashlib import blake2b
from typing import Final

from cyme.models.moments import Checkpoint
from cyme.models.prepared_tasks import fields_of
from cyme.models.records import Schedule
from cyme.values import replace
from cyme.watching.schedules.rules.changes import TIMES

#: A schedule whose runs count from this many seconds after its creation was resumed or retimed.
_CREATION_S: Final = 1.0


def fingerprint(schedule: Schedule) -> str:
    """Return what the replicas of a schedule have in common.

    The route counts, because staging and production may differ only in their queues.
    """
    message = fields_of(schedule.message) or {}
    route = schedule.queue or [message.get("exchange"), message.get("routing_key")]
    fields = ("app", "name", "task", "arguments", "timezone", *TIMES)
    text = json.dumps([route, *(getattr(schedule, each) for each in fields)])
    return blake2b(text.encode(), digest_size=8).hexdigest()


def continued(
    schedule: Schedule, sender: str, sent_until: float, checkpoint: Checkpoint | None
) -> tuple[Schedule, float]:
    """Return the schedule to send, and the moment until which its runs have been sent.

    Args:
        sender: The key of the schedule's app in this cluster.
        sent_until: That moment by this cluster's own account.
    """
    if checkpoint is None or checkpoint.sender == sender:
        return schedule, sent_until
    is_resumed = schedule.version > 1 and schedule.since > schedule.created_at + _CREATION_S
    if is_resumed and schedule.since > checkpoint.until:
        return schedule, sent_until
    aligned = replace(schedule, created_at=checkpoint.created_at, since=checkpoint.since)
    return aligned, checkpoint.until
