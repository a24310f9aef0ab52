"""The one story with the timers and the settings that a user has: a machine dies."""

import time

import pytest

from tests.system.clusters import agree, copies, owned_by, together
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

#: Silence, a probe and a suspicion take 9 s, counted from the last heartbeat before the death.
FAILED_S = (7.0, 25.0)
#: The default of ``--takeover`` is 30 s, counted from the moment at which the branch failed.
TAKEN_OVER_S = (37.0, 70.0)


@pytest.mark.soak
def test_the_instance_of_a_dead_machine_is_taken_over_in_the_documented_time():
    with together(branch1=(), branch2=(), timer_factor=1.0) as (one, two):
        owned_by(two, "w1")
        agree([one, two])
        began = time.monotonic()
        two.die_with_workers()

        eventually(lambda: one.states()["branch2"] == "failed", FAILED_S[1])
        assert time.monotonic() - began > FAILED_S[0]
        eventually(lambda: one.owner("foo", "w1") == "branch1", TAKEN_OVER_S[1])
        assert TAKEN_OVER_S[0] < time.monotonic() - began < TAKEN_OVER_S[1]
        one.running("foo", "w1")
        assert copies([one, two], "w1") == ["branch1"]
