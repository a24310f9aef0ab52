"""What still refers to the queues and tasks that the code of a release changes."""

from types import SimpleNamespace

import pytest

from cyme.features.limits.use_cases import AppLimits
from cyme.features.releases.rules.changes import Changes, Route
from cyme.features.releases.rules.fleet import CodeCheck
from cyme.features.releases.waiting_messages import WaitingMessages
from cyme.features.tasks.use_cases import TaskReports
from cyme.features.workers.use_cases import Workers
from cyme.hosting.deploys.references import References
from cyme.models.application import Application
from cyme.models.records import ReleaseState
from cyme.monitoring.vitals import TaskSighting
from tests.doubles import double


@pytest.fixture
def review(shop):
    """Reviews a check. A message of pay waits, and every task was sent lately."""

    def waiting(_app, tasks):
        return [SimpleNamespace(task="pay")] if "pay" in tasks else []

    references = References(
        shop.context,
        double(AppLimits, in_effect=lambda _app: []),
        double(TaskReports, recent=lambda *_, **__: [TaskSighting(uuid="1")]),
        double(WaitingMessages, calls=waiting),
        double(Workers, unsupervised=lambda **_: []),
    )
    release = shop.release(state=ReleaseState.CHECKING)
    return lambda **found: references.review(
        shop.records.app("shop"), release, [CodeCheck(**found)]
    )


def test_a_task_that_leaves_the_named_queue_of_an_instance_is_an_objection(review):
    route = Route(tasks=("pay",), before="orders", after="mail")
    assert "pay" in review(changes=Changes(routes=(route,))).objection


def test_a_queue_that_only_the_earlier_code_makes_an_instance_consume_is_not_kept(shop, review):
    shop.has_application(Application(consumed=("celery",)))
    shop.put("w2")
    route = Route(tasks=("pay",), before="celery", after="celery")
    changes = Changes(routes=(route,), consumed=(("celery",), ("urgent",)))
    assert "pay" in review(changes=changes).objection


def test_a_lost_task_is_looked_up_in_the_history_only_if_no_message_of_it_waits(review):
    assert review(lost_tasks=("fax", "pay")).warnings == (
        "The new code has no task fax, which is still named by messages of the last hour.",
        "The new code has no task pay, which is still named by 1 waiting message.",
    )
