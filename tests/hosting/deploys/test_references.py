"""What still refers to the queues and tasks that the code of a release changes."""

from types import SimpleNamespace

import pytest

from cyme.hosting.deploys.references import References
from cyme.models.application import Application
from cyme.models.records import ReleaseKind, ReleaseState
from cyme.models.releases import COMPARISON
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.releases.rules.changes import Changes, Route
from cyme.watching.releases.rules.fleet import CodeCheck
from cyme.watching.releases.waiting_messages import WaitingMessages
from cyme.watching.tasks.use_cases import TaskReports
from cyme.watching.workers.use_cases import Workers
from tests.doubles import double


@pytest.fixture
def review(shop):
    """Reviews a check. A message of pay waits, and all tasks were sent lately."""

    def recent(wanted, **_):
        (name,) = wanted.names
        sent_at = shop.context.clock.wall() - {"mail": 0, "sms": 5, "receipt": 5}.get(name, 60)
        parent = "0" if name in {"receipt", "fax"} else None
        return [TaskSnapshot(uuid="1", received_at=sent_at, parent=parent)]

    def waiting(_app, tasks):
        return [SimpleNamespace(task="pay")] if "pay" in tasks else []

    references = References(
        shop.context,
        double(AppLimits, in_effect=lambda _app: []),
        double(TaskReports, recent=recent),
        double(WaitingMessages, calls=waiting),
        double(Workers, unsupervised=lambda **_: []),
    )
    checking = shop.release(state=ReleaseState.CHECKING)
    checking = replace(checking, kind=ReleaseKind.DEPLOY, created_at=shop.context.clock.wall() - 2)
    return lambda waived=None, **found: references.review(
        shop.records.app("shop"), replace(checking, waived=waived), [CodeCheck(**found)]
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


@pytest.mark.parametrize(
    ("added", "removed", "waived", "is_refused"),
    [
        (("send_mail",), ("fax", "mail"), None, True),
        (("send_mail",), ("mail",), (COMPARISON,), False),
        (("send_fax",), ("fax",), None, False),
        (("send_receipt",), ("receipt",), None, True),
        (("send_sms",), ("sms",), None, False),
        ((), ("mail",), None, False),
    ],
)
def test_a_rename_of_a_task_that_is_being_sent_is_an_objection(
    review, added, removed, waived, is_refused
):
    objection = review(waived, added_tasks=added, removed_tasks=removed).objection
    assert (f"lacks {removed[-1]}, which is still being sent" in objection) == is_refused
    assert bool(objection) == is_refused


def test_a_lost_task_is_looked_up_in_the_history_only_if_no_message_of_it_waits(review):
    assert review(lost_tasks=("fax", "pay")).warnings == (
        "The new code has no task fax, which is still named by messages of the last hour.",
        "The new code has no task pay, which is still named by 1 waiting message.",
    )
