"""From the answers and the events of attached workers to the verdict on their release."""

from dataclasses import replace
from uuid import uuid4

import pytest

from cyme.features.releases.attached import duty
from cyme.models.branches import BranchInfo
from cyme.models.records import ReleaseKind, ReleaseState
from cyme.models.releases import Verdict
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from tests.controller.house import BROKER, House

STEP_S = 5.0


class Platform:
    """Runs one worker for each of some releases, beside a branch that watches them."""

    def __init__(self):
        self.house = House(BranchInfo(id="b1", instances_max=9), watched_app="shop")
        self.service, self.workers = self.house.service, self.house.surveys.workers
        self.service.watching.keep_app()
        self.service.telemetry.collecting.judge()
        self.ends = {}

    def start(self, label, end=TaskEventKind.SUCCEEDED, app="shop"):
        """Start a worker whose tasks all end in one way; with None, they never end."""
        self.ends[f"{label}@pod"] = end
        self.workers[f"{label}@pod"] = WorkerProfile(
            queues=("celery",),
            lasting_queues=("celery",),
            registered=("pay",),
            uptime_s=0.0,
            announcement=Announcement(app, label),
        )

    def stop(self, label):
        del self.workers[f"{label}@pod"]
        self.deliver(WorkerEvent(f"{label}@pod", self.house.clock.wall(), online=False))

    def deliver(self, event):
        self.house.listeners.deliver(BROKER, event)

    def run(self, seconds):
        for _ in range(int(seconds / STEP_S)):
            self.house.clock.advance(STEP_S)
            for node, profile in self.workers.items():
                self.workers[node] = replace(profile, uptime_s=profile.uptime_s + STEP_S)
                self._work(node, profile.announcement.release, self.house.clock.wall())
            self.service.unmanaged_workers.expire(BROKER)
            self.service.unmanaged_workers.list()
            self.service.attached_releases.step()

    def _work(self, node, label, now):
        self.deliver(WorkerEvent(node, now, online=True, period_s=STEP_S, release=label))
        for uuid in (str(uuid4()) for _ in range(3)):
            for kind in filter(
                None, (TaskEventKind.RECEIVED, TaskEventKind.STARTED, self.ends[node])
            ):
                error = "KeyError('hush-hush-hush')" if kind is TaskEventKind.FAILED else ""
                self.deliver(TaskEvent(kind, uuid, node, now, name="pay", exception=error))

    def judgement(self, label, *, is_strict=False):
        return self.service.verdicts.wait("shop", label, is_strict=is_strict, wait_s=0)


@pytest.fixture
def platform():
    """Its release v1 has run for a minute."""
    platform = Platform()
    platform.house.admin.apps.put("shop", {"env": {"API_KEY": "hush-hush-hush"}})
    platform.start("v1")
    platform.run(60)
    yield platform
    platform.house.stop()


def test_a_release_whose_tasks_succeed_is_good_after_its_trial(platform):
    platform.start("v2")
    platform.run(STEP_S)
    assert not platform.judgement("v2").verdict.is_final
    platform.run(120)
    assert platform.judgement("v2", is_strict=True).verdict is Verdict.GOOD


def test_many_workers_lengthen_the_pause_except_during_a_trial(platform, monkeypatch):
    pause_s = platform.service.attached_releases.pause_s
    assert pause_s() == duty.NOTICE_PERIOD_S
    monkeypatch.setattr(duty, "NOTICE_PERIOD_S_EACH", 6.0)
    platform.run(STEP_S)
    assert pause_s() == 6.0
    platform.start("v2")
    for _ in range(2):
        platform.run(STEP_S)
        assert pause_s() == duty.NOTICE_PERIOD_S
    platform.run(120)
    assert pause_s() == duty.NOTICE_PERIOD_S_MAX


def test_a_release_whose_tasks_fail_has_failed(platform):
    platform.start("v2", TaskEventKind.FAILED)
    platform.run(120)
    judgement = platform.judgement("v2")
    assert (judgement.verdict, "KeyError" in judgement.reason) == (Verdict.FAILED, True)
    assert "hush" not in repr((judgement, platform.house.journal.recent(99)))


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_tasks_count_as_hung_only_if_their_worker_confirms_it(platform, monkeypatch, is_confirmed):
    monkeypatch.setattr(
        "cyme.features.releases.attached.facts.tasks_hang",
        lambda _control, node, name, *_, **__: is_confirmed and (node, name) == ("v2@pod", "pay"),
    )
    platform.start("v2", None)
    platform.run(120)
    assert (platform.judgement("v2").verdict is Verdict.FAILED) is is_confirmed


def test_a_doubt_shows_no_secret_and_fails_only_a_strict_verdict(platform, monkeypatch):
    def doubt(release, *_, **__):
        text = "pay raised hush-hush-hush"
        return replace(
            release, state=ReleaseState.DONE, has_passed=True, reason=text, doubts=(text,)
        )

    monkeypatch.setattr(duty, "next_step", doubt)
    platform.start("v2")
    platform.run(2 * STEP_S)
    plain, strict = platform.judgement("v2"), platform.judgement("v2", is_strict=True)
    assert (plain.verdict, strict.verdict) == (Verdict.GOOD, Verdict.FAILED)
    assert {plain.reason, *plain.doubts} == {"pay raised ********"}


def test_a_step_that_a_newer_release_has_overtaken_is_not_written(platform, monkeypatch):
    def overtaken(release, *_, **__):
        monkeypatch.undo()
        platform.start("v3")
        platform.run(STEP_S)
        return replace(release, state=ReleaseState.FAILED, reason="stale")

    monkeypatch.setattr(duty, "next_step", overtaken)
    platform.start("v2")
    platform.run(2 * STEP_S)
    assert "replaced by a later release" in platform.judgement("v2").reason
    assert "stale" not in repr((platform.judgement("v2"), platform.house.journal.recent(99)))


def test_the_end_of_all_new_workers_is_a_rollback(platform):
    platform.start("v2")
    platform.run(120)
    platform.stop("v2")
    platform.run(30)
    release = platform.house.records.release("shop")
    assert (release.label, release.kind) == ("v1", ReleaseKind.ROLLBACK)


def test_the_release_of_another_app_is_absent(platform):
    platform.start("v2", app="blog")
    platform.run(30)
    judgement = platform.judgement("v2")
    assert judgement.verdict is Verdict.ABSENT
    assert "the workers run v1; Cyme cannot tell the release of v2@pod" in judgement.reason


def test_other_branches_can_read_a_release_whose_worker_has_crashed(platform):
    """The store of these tests passes each record through the cluster's encoding."""
    platform.start("v2")
    platform.run(STEP_S)
    del platform.workers["v2@pod"]
    platform.run(60)
    (doubt,) = platform.judgement("v2").doubts
    assert doubt.startswith("the group celery failed once")
