"""Where the notice of an alert goes."""

import pytest

from cyme.models.branches import BranchState
from cyme.models.status import InstanceState
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.observations import observed
from tests.doubles import stub
from tests.watching.alerts.lookout import Lookout


@pytest.fixture
def lookout():
    lookout = Lookout()
    stub(lookout.targets, "send")
    yield lookout
    lookout.house.stop()


def test_a_failing_target_is_not_sent_its_own_alert(lookout):
    lookout.status(InstanceState.DISABLED)
    lookout.targets.failures = lambda: [("chat", "it answers 500")]
    lookout.wait(20)
    sent = {it.args[0]["subject"]: it.kwargs["except_to"] for it in lookout.targets.send.mock_calls}
    assert sent == {"w1": None, "chat": "chat"}
    assert [each.instance for each in lookout.house.journal.recent(2)] == ["w1", None]


def test_a_muted_alert_does_not_keep_back_the_next(lookout):
    until = lookout.house.clock.wall() + 60
    lookout.house.operator.mutes.put("instance-disabled", "w1", app="", until=until, note="")
    lookout.status(InstanceState.DISABLED)
    lookout.findings = [observed(Cause.APP_NOT_LOADING, "shop", "so", "shop")]
    lookout.wait(5)
    assert [each.args[0]["subject"] for each in lookout.targets.send.mock_calls] == ["shop"]
    assert [each.data.get("muted") for each in lookout.house.journal.recent(2)] == [True, None]


def test_each_failure_of_a_branch_is_another_incident(lookout):
    for incarnation, state in enumerate(
        (BranchState.FAILED, BranchState.ALIVE, BranchState.FAILED)
    ):
        lookout.house.members.change("b2", state=state, incarnation=incarnation)
        lookout.wait(20)
    first, end, second = (each.args[0]["id"] for each in lookout.targets.send.mock_calls)
    assert first == end != second
