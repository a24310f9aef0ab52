"""A watched worker whose clock is wrong is named."""

import pytest

from cyme.models.status import InstanceState
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause, alert_of
from tests.rules.diagnosis.builders import down, facts, watched, worker


def findings(*workers, **behind_s):
    found = diagnose(facts(*workers, depth=0, clocks_behind_s=behind_s)).findings
    return [each for each in found if each.cause is Cause.CLOCK_DIFFERS]


@pytest.mark.parametrize(("behind_s", "direction"), [(900, "behind"), (-900, "ahead of")])
def test_a_wrong_clock_is_a_finding_without_an_alert(behind_s, direction):
    [found] = findings(watched(worker("w1")), watched(worker("w2")), w1=behind_s)
    assert found.reason == f"Clocks differ: the clock of w1 is 15 min {direction} Cyme's."
    assert (found.instances, alert_of(found)) == (("w1",), None)


def test_several_wrong_clocks_are_one_finding():
    [found] = findings(watched(worker("w1")), watched(worker("w2")), w1=900, w2=900)
    assert found.reason == "Clocks differ: Cyme's clock differs from those of w1, w2."
    assert len(found.evidence) == 2


def test_a_small_difference_an_instance_and_an_ended_worker_are_no_finding():
    workers = watched(worker("w1")), worker("w2"), watched(down(InstanceState.STOPPED, "w3"))
    assert findings(*workers, w1=10, w2=900, w3=900) == []
