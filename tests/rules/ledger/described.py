"""Workers as the surveys of a watch describe them."""

from cyme.models.records import Broker
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.workers.broker_plans import BrokerPlan
from cyme.watching.workers.worker_descriptions import WorkerDescriptions


def described(pasts, now):
    descriptions = WorkerDescriptions(
        plan=BrokerPlan(Broker("redis://127.0.0.1")),
        ledger=TaskLedger(),
        now=now,
        app_of=lambda _worker: "shop",
        is_watched=True,
        is_large=False,
        is_backed_off=False,
        awaits_load=False,
    )
    return list(map(descriptions.of, pasts))
