"""When a worker of a large fleet is described anew."""

import pytest

from cyme.models.running_workers import RunningWorker
from cyme.models.task_events import WorkerEvent
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.workers.kept_descriptions import DESCRIPTION_KEPT_S, KeptDescriptions
from cyme.watching.workers.roster import Roster


@pytest.mark.parametrize(
    ("after_s", "fields", "is_anew"),
    [
        (2.0, {}, False),
        (DESCRIPTION_KEPT_S, {}, True),
        (2.0, {"online": False}, True),
        (2.0, {"is_start": True}, True),
        (2.0, {"release": "v2"}, True),
    ],
)
def test_only_a_heartbeat_leaves_a_description_as_it_is(after_s, fields, is_anew):
    ledger = TaskLedger()
    roster = Roster()
    kept = KeptDescriptions()

    def seen_at(now, **more):
        known = {"online": True, "period_s": 2.0, "release": "v1"} | more
        ledger.take(WorkerEvent("c@a", now, **known), now)
        pasts = roster.known({each.id: each for each in ledger.workers(now)})
        workers = kept.of(pasts, lambda it: RunningWorker(node=it.node, seen_at=it.seen_at), now)
        return max(each.seen_at for each in workers)

    assert seen_at(100.0) == 100.0
    assert (seen_at(100.0 + after_s, **fields) > 100.0) is is_anew
