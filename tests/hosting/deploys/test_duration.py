"""How long a deploy to 200 workers takes in simulated time, and how often it is diagnosed."""

from math import inf

import gevent
import pytest

from cyme.models import releases
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.records import ReleaseState
from cyme.models.releases import RolloutOptions
from cyme.models.workers import WorkerProgress
from cyme.watching.diagnosis.rules.findings import Diagnosis
from tests.controller.house import House

WORKERS, STEP_S = 200, 0.5

#: How long the first worker and each later part need to restart, in seconds.
FIRST_S, PART_S = 4.0, 20.0
RESTARTS_S = FIRST_S + 4 * PART_S

WHOLE = Diagnosis(), 1.0
LATE = Diagnosis(unknown=("the state of a broker (it took too long)",), is_whole=False), 3.0


def deployed(answer):
    """Return the duration of a deploy and its diagnoses; ``answer`` takes the release."""
    house, restarted, asked = House(BranchInfo(id="b1", instances_max=WORKERS)), {}, []
    now = house.clock.monotonic
    house.admin.apps.put("shop", {"celery_app": "shop"})
    house.code.there["shop"] = Application()
    for number in range(WORKERS):
        house.admin.instances.put("shop", f"w{number:03}", {})

    def progress(name):
        release = house.records.release("shop")
        if releases.is_admitted(release, name):
            restarted.setdefault(name, now() + (FIRST_S if name == release.first else PART_S))
        up_s = now() - restarted.get(name, inf)
        return WorkerProgress(instance=name, is_current=up_s >= 0, up_s=max(0.0, up_s))

    def of_app(_):
        diagnosis, took_s = answer(house.records.release("shop"))
        asked.append(until := now() + took_s)
        while now() < until:
            gevent.sleep(0.001)
        return diagnosis

    house.supervisor.progress, house.service.diagnoses.of_app = progress, of_app
    options, began = RolloutOptions(watch_s=1.0, at_a_time="25%"), now()
    house.admin.hosting.releases.deploy("shop", {"pool": "threads"}, options)
    try:
        while house.records.release("shop").state in releases.OPEN and now() - began < 300:
            house.service.hosting.release_driver.drive("shop")
            house.clock.advance(STEP_S)
            gevent.sleep(0.003)
        assert house.records.release("shop").state is ReleaseState.DONE
        return now() - began, len(asked)
    finally:
        house.stop()


ANSWERS = {
    "whole": lambda _: WHOLE,
    "late": lambda _: LATE,
    "late after the check": lambda it: WHOLE if it.state is ReleaseState.CHECKING else LATE,
    "late in the last part": lambda it: LATE if it.reached == releases.EVERYONE else WHOLE,
}


@pytest.mark.long
@pytest.mark.parametrize("when", ANSWERS)
def test_late_diagnoses_add_only_seconds_and_few_compete_with_the_restarts(when):
    took_s, diagnoses = deployed(ANSWERS[when])
    assert took_s <= RESTARTS_S + (12.0 if when == "late" else 8.0)
    assert diagnoses <= 8
