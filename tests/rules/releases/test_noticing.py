"""Which releases the groups of attached workers show."""

import pytest

from cyme.models import releases
from cyme.models.groups import GROUPS_MAX
from cyme.models.releases import Verdict
from cyme.models.releases.groups import (
    GROUP_RELEASES_MAX,
    GroupRelease,
    histories_of,
    on_trial_in,
    surplus,
)
from cyme.values import replace
from cyme.watching.releases.rules.noticing import Observation
from tests.rules.releases.test_attached import BACK, CRASHED, FAILED, OLD, ON_TRIAL, pod, record
from tests.rules.test_shipping import release


def had(number, verdict="good", group="celery", **fields):
    usual = {
        "label": f"v{number}",
        "queues": tuple(group.split("+")),
        "began_at": 100.0 * number,
        "reached_at": 100.0 * number,
        "ended_at": 100.0 * number + 20,
        "watch_s": 120.0,
    }
    return GroupRelease(group=group, number=number, verdict=Verdict(verdict), **usual | fields)


def mail(label, began_at=200.0, group="mail", **fields):
    return pod(label, began_at, group=group, queues=tuple(group.split("+")), **fields)


def change_in(records, known, workers):
    sight = Observation(release(9, after=None), records, histories_of(known), workers, 400.0)
    return sight.arrival() or sight.rollback()


def described(change):
    """Return the verdict of the release that a group runs, and what else is written."""
    if change is None:
        return None
    words = [change.reached.label, change.reached.verdict]
    if change.left is not None:
        assert change.left.is_taken_back
        words += ["for", change.left.verdict]
    if change.record is not None:
        words += [change.record.kind, releases.verdict_of(change.record)]
    return " ".join(words)


FIRST = record(1, "v1")
V1 = record(1, "v1", has_passed=True, tried=("w",))
V2 = record(2, "v2", has_passed=True, tried=("w",))
RETURNED = [had(1, reached_at=300.0), had(2, "failed", is_taken_back=True, ended_at=300.0)]
BOTH = [had(1), had(2), had(1, group="mail")]
ENDED = pod("v2", ended_at=300)
RESTARTED = pod("v1", 290)
JOB = pod("v2", 380, group="", ended_at=382)

SIGHTS = {
    "no name": ([], [], [pod("")], None),
    "the oldest is the first": ([], [], [OLD, pod("v2")], "v1 unknown deploy unknown"),
    "a first one that has ended": ([], [], [ENDED], None),
    "the first in another group": ([FIRST], [had(1)], [mail("v1", 390)], "v1 unknown"),
    "an earlier Job has come and gone": (
        [record(2, "v2", "failed"), V1],
        [had(1), had(2, "failed")],
        [pod("v1", 380, ended_at=381)],
        "v1 good for failed rollback good",
    ),
    "an earlier worker has stopped late": (
        [record(2, "v2", "failed"), V1],
        [had(1), had(2, "failed")],
        [pod("v1", 100, ended_at=381)],
        None,
    ),
    "a Job that no survey has found": (
        [FIRST],
        [had(1)],
        [mail("v1", ended_at=390, is_identified=True, asked_at=None)],
        "v1 unknown",
    ),
    "its worker has ended": ([FIRST], [had(1)], [mail("v1", ended_at=390)], None),
    "another image from the start": (
        [FIRST],
        [had(1)],
        [mail("m1", 110)],
        "m1 unknown deploy unknown",
    ),
    "a later group with its own image": (
        [FIRST],
        [had(1)],
        [mail("m1")],
        "m1 pending deploy pending",
    ),
    "a busy worker that has not told its age": (
        [FIRST],
        [had(1)],
        [mail("m1", 390, may_be_older=True)],
        None,
    ),
    "a worker that never tells its age": (
        [FIRST],
        [had(1)],
        [mail("m1", 200, may_be_older=True)],
        "m1 pending deploy pending",
    ),
    "a worker that has crashed before it told its age": (
        [FIRST],
        [had(1)],
        [mail("m1", 390, may_be_older=True, ended_at=395, is_lost=True)],
        "m1 pending deploy pending",
    ),
    "a new name": ([V1], [had(1)], [OLD, pod("v2")], "v2 pending deploy pending"),
    "a new name that crashed": (
        [V1],
        [had(1)],
        [pod("v2", **CRASHED)],
        "v2 pending deploy pending",
    ),
    "a name ends the trial before it": (
        [ON_TRIAL, V1],
        [had(1), had(2, "pending")],
        [pod("v2"), pod("v3", 300)],
        "v3 pending for unknown deploy pending",
    ),
    "a forgotten name": ([V1], [had(1)], [pod("v0", 50), OLD], None),
    "a later group": ([V2, V1], BOTH, [pod("v2"), mail("v2", 390)], "v2 pending"),
    "a new group": ([V2, V1], [had(1), had(2)], [mail("v2", 390)], "v2 pending"),
    "a group joins a failed one": (
        [FAILED, V1],
        [had(1), had(2, "failed"), had(1, group="mail")],
        [pod("v2"), mail("v2", 390)],
        "v2 pending",
    ),
    "a record of 0.5": ([V2, V1], [], [pod("v2", 390)], "v2 good"),
    "a worker that has not answered": ([V2, V1], BOTH, [pod("v2"), pod("v2", 390, group="")], None),
    "a scale-up": ([V2, V1], BOTH, [pod("v2"), pod("v2", 390), pod("v1", 390)], None),
    "a scale to zero": ([V2, V1], BOTH, [mail("v1"), ENDED], None),
    "a rollback": (
        [FAILED, V1],
        [had(1), had(2, "failed")],
        [ENDED, RESTARTED],
        "v1 good for failed rollback good",
    ),
    "old workers have only gone on": (
        [FAILED, V1],
        [had(1), had(2, "failed")],
        [OLD, ENDED],
        "v1 good for failed",
    ),
    "that ends no trial": ([ON_TRIAL, V1], [had(1), had(2, "pending")], [OLD, ENDED], None),
    "a shared node name": ([V2, V1], BOTH, [replace(RESTARTED, mixed_at=399.0)], None),
    "a pause between two jobs": (
        [FAILED, V1],
        [had(1), had(1, group="mail"), had(2, "failed", group="")],
        [RESTARTED],
        None,
    ),
    "a job after the verdict": ([V2, V1], BOTH, [pod("v2"), JOB], "v2 pending"),
    "all groups have its release": ([V2, V1], BOTH[:2], [pod("v2"), JOB], None),
    "a rollback of one group": (
        [V2, V1],
        [*BOTH, had(2, group="mail")],
        [RESTARTED, ENDED, mail("v2")],
        "v1 good for good",
    ),
    "a rollback to a forgotten record": ([V2], BOTH, [RESTARTED], "v1 good for good"),
    "a rollback to what failed elsewhere": (
        [V2, record(1, "v1", "failed")],
        BOTH,
        [RESTARTED],
        "v1 good for good",
    ),
    "a rollback that changes the queues": (
        [FAILED, V1],
        [had(1, group="mail"), had(2, "failed", group="mail+sms")],
        [mail("v1", 300)],
        "v1 good for failed rollback good",
    ),
    "a rollback of workers that never answered": (
        [FAILED, V1],
        [had(1), had(2, "failed", group="")],
        [RESTARTED],
        "v1 good for failed rollback good",
    ),
    "that is noticed once": (
        [BACK, V1],
        [had(1), had(2, group="", is_taken_back=True)],
        [OLD],
        None,
    ),
    "a replacement": ([V2, V1], BOTH, [OLD, pod("v2", ended_at=395)], None),
    "a crash loop": ([FAILED, V1], [had(1), had(2, "failed")], [OLD, pod("v2", **CRASHED)], None),
    "more of a failed one": ([FAILED, V1], [had(1), had(2, "failed")], [pod("v2", 390)], None),
    "a late restart": ([BACK, FAILED, V1], RETURNED, [OLD, pod("v2", 390, crashes=(200,))], None),
    "a second attempt": (
        [BACK, FAILED, V1],
        RETURNED,
        [OLD, pod("v2", 390)],
        "v2 pending deploy pending",
    ),
}


@pytest.mark.parametrize("name", SIGHTS)
def test_what_counts_as_a_release(name):
    *sight, expected = SIGHTS[name]
    assert described(change_in(*sight)) == expected


def test_only_a_trial_gets_a_length():
    trial = change_in([V1], [had(1)], [pod("v2")]).watched_for(60.0)
    assert (trial.reached.watch_s, trial.record.watch_s) == (60.0, 60.0)
    assert on_trial_in(histories_of([had(1), trial.reached, had(1, group="mail")])) == [
        trial.reached
    ]
    first = change_in([], [], [OLD])
    assert first.watched_for(60.0) == first


def test_a_release_comes_first_in_its_group_although_the_clock_was_set_back():
    change = change_in([V1], [had(1, reached_at=900.0)], [pod("v2")])
    assert change.reached.reached_at > 900.0


def test_the_oldest_releases_and_groups_make_room():
    full = [had(number) for number in range(1, GROUP_RELEASES_MAX + 1)]
    assert surplus(histories_of(full), [had(99)]) == [had(1)]
    assert surplus(histories_of(full), [replace(had(1), reached_at=9999.0)]) == []
    many = [had(number, group=f"g{number}") for number in range(1, GROUPS_MAX + 1)]
    assert surplus(histories_of(many), [had(999)]) == many[:1]
