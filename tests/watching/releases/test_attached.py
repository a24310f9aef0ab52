"""From the answers and the events of attached workers to the verdict on their release."""

from uuid import uuid4

import gevent
import pytest

from cyme.models.branches import BranchInfo
from cyme.models.inspection import StrayQueue, WorkerAnswer
from cyme.models.records import ReleaseKind
from cyme.models.releases import Verdict
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.task_events import Statement, TaskEvent, TaskEventKind, WorkerEvent
from cyme.store.group_releases import foremost_release
from cyme.values import replace
from cyme.watching.diagnosis.facts import queues as queue_facts
from cyme.watching.ledger.heard_workers import DEPARTED_AFTER_S
from cyme.watching.releases.attached import loop
from tests.controller.house import BROKER, House
from tests.doubles import recorder

STEP_S = 5.0


def node_of(label, queue="celery", app="shop", group=""):
    return (
        "-".join([label, *(it for it in (queue, app, group) if it not in ("celery", "shop", ""))])
        + "@pod"
    )


class Platform:
    """Runs one worker for each of some releases and groups, beside a branch that watches them."""

    def __init__(self):
        self.house = House(BranchInfo(id="b1", instances_max=9), watched_app="shop")
        self.service, self.workers = self.house.service, self.house.surveys.workers
        self.service.watching.keep_app()
        self.service.telemetry.collecting.judge()
        self.ends = {}

    def start(self, label, end=TaskEventKind.SUCCEEDED, app="shop", queue="celery", group=""):
        """Start a worker whose tasks all end in one way; with None, they never end."""
        node = node_of(label, queue, app, group)
        self.ends[node] = end
        self.workers[node] = WorkerProfile(
            queues=(queue,),
            lasting_queues=(queue,),
            registered=("pay",),
            uptime_s=0.0,
            announcement=Announcement(app, label, group=group),
        )

    def stop(self, label, **where):
        node = node_of(label, **where)
        del self.workers[node]
        self.deliver(WorkerEvent(node, self.house.clock.wall(), online=False))

    def deliver(self, event):
        self.house.listeners.deliver(BROKER, event)

    def run(self, seconds):
        for _ in range(int(seconds / STEP_S)):
            self.house.clock.advance(STEP_S)
            for node, profile in self.workers.items():
                self.workers[node] = replace(profile, uptime_s=profile.uptime_s + STEP_S)
                self._work(node, profile, self.house.clock.wall())
            self.service.running_workers.expire(BROKER)
            self.service.running_workers.unsupervised()
            self.service.watching.step()
            self.service.attached_releases.step()
            gevent.idle()  # a diagnosis runs beside the steps

    def _work(self, node, profile, now):
        label = profile.announcement.release
        self.deliver(WorkerEvent(node, now, online=True, period_s=STEP_S, release=label))
        (queue,) = profile.queues
        about = {"name": "pay" if queue == "celery" else queue, "queue": queue, "runtime_s": 0.1}
        for uuid in (str(uuid4()) for _ in range(3)):
            for kind in filter(
                None, (TaskEventKind.RECEIVED, TaskEventKind.STARTED, self.ends[node])
            ):
                error = "KeyError('hush-hush-hush')" if kind is TaskEventKind.FAILED else ""
                self.deliver(TaskEvent(kind, uuid, node, now, exception=error, **about))

    def judgement(self, label, *, app="shop", group=None, is_strict=False):
        return self.service.verdicts.wait(app, label, group=group, is_strict=is_strict, wait_s=0)

    def verdicts(self, label, **options):
        return {each.name: each.verdict for each in self.judgement(label, **options).groups}

    def records(self, app="shop"):
        return [(it.label, it.state) for it in self.house.records.releases_of(app) if it.label]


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


@pytest.mark.parametrize("gets_worker", [False, True])
def test_a_release_fails_if_its_new_queue_gets_no_worker(platform, gets_worker):
    platform.start("v2")
    platform.run(STEP_S)
    now = platform.house.clock.wall()
    platform.deliver(WorkerEvent("v2@pod", now, online=True, sends_to="mail"))
    platform.house.inspections.stray_queues = [StrayQueue(name="mail", depth=9, task="pay")]
    platform.run(90)
    assert platform.verdicts("v2") == {"celery": Verdict.PENDING}
    for node in platform.workers:
        platform.house.inspections.answers[node] = WorkerAnswer(queues=("celery",))
    if gets_worker:
        platform.start("v2", queue="mail")
    platform.run(40)
    assert platform.verdicts("v2")["celery"] is (Verdict.GOOD if gets_worker else Verdict.FAILED)


def test_only_workers_that_run_or_have_just_left_lengthen_the_pause(platform, monkeypatch):
    pause_s = platform.service.attached_releases.pause_s
    assert pause_s() == loop.NOTICE_PERIOD_S
    monkeypatch.setattr(loop, "NOTICE_PERIOD_S_EACH", 6.0)
    platform.start("v1", queue="mail")
    platform.run(STEP_S)
    assert pause_s() == loop.NOTICE_PERIOD_S_MAX
    platform.stop("v1", queue="mail")
    platform.run(DEPARTED_AFTER_S + STEP_S)
    assert pause_s() == 6.0


def test_many_workers_are_judged_less_often(platform, monkeypatch):
    monkeypatch.setattr(loop, "JUDGE_PERIOD_S_EACH", STEP_S)
    monkeypatch.setattr(
        loop,
        "next_step",
        rule := recorder(loop.next_step, side_effect=lambda trial, *_, **__: trial),
    )
    platform.start("v2")
    platform.run(8 * STEP_S)
    assert rule.call_count == 4


def test_the_groups_on_trial_share_one_reading_of_the_accounts(platform, monkeypatch):
    for queue in ("celery", "mail", "sms"):
        platform.start("v2", queue=queue)
    platform.run(STEP_S)
    reports = platform.service.account_reports
    monkeypatch.setattr(reports, "with_workers", reading := recorder(reports.with_workers))
    reading.return_value = []
    platform.run(STEP_S)
    assert (len(platform.verdicts("v2")), reading.call_count) == (3, 1)


def test_a_release_whose_tasks_fail_has_failed(platform):
    platform.start("v2", TaskEventKind.FAILED)
    platform.run(120)
    judgement = platform.judgement("v2")
    assert (judgement.verdict, "KeyError" in judgement.reason) == (Verdict.FAILED, True)
    assert "hush" not in repr((judgement, platform.house.journal.recent(99)))


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_tasks_count_as_hung_only_if_their_worker_confirms_it(platform, monkeypatch, is_confirmed):
    monkeypatch.setattr(
        "cyme.watching.releases.attached.facts.tasks_hang",
        lambda _control, node, name, *_, **__: is_confirmed and (node, name) == ("v2@pod", "pay"),
    )
    platform.start("v2", None)
    platform.run(120)
    assert (platform.judgement("v2").verdict is Verdict.FAILED) is is_confirmed


def test_a_doubt_shows_no_secret_and_fails_only_a_strict_verdict(platform, monkeypatch):
    def doubt(release, *_, **__):
        text = "pay raised hush-hush-hush"
        return replace(release, verdict=Verdict.GOOD, reason=text, doubts=(text,))

    monkeypatch.setattr(loop, "next_step", doubt)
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
        return replace(release, verdict=Verdict.FAILED, reason="stale")

    monkeypatch.setattr(loop, "next_step", overtaken)
    platform.start("v2")
    platform.run(2 * STEP_S)
    assert "replaced by a later release" in platform.judgement("v2").reason
    assert "stale" not in repr((platform.judgement("v2"), platform.house.journal.recent(99)))


def test_the_end_of_a_canary_is_no_rollback_and_ends_its_alert(platform):
    platform.start("v2", TaskEventKind.FAILED)
    platform.run(120)
    platform.stop("v2")
    platform.run(30)
    assert platform.records() == [("v2", "failed"), ("v1", "done")]
    assert foremost_release(platform.house.records, "shop") is None


@pytest.mark.parametrize("overlap_s", [0, 200])
def test_a_release_fails_if_its_workers_have_left_their_queue(platform, monkeypatch, overlap_s):
    monkeypatch.setattr(queue_facts, "BETWEEN_READINGS_S", 0.0)  # that pause is in real time
    platform.start("v2", queue="default")
    platform.run(overlap_s)
    assert platform.judgement("v2").verdict == ("good" if overlap_s else "absent")
    platform.stop("v1")
    monitor = platform.house.queue_monitor
    monitor.depths["celery"] = 9
    monitor.queue_vitals = (monitor.ask(BROKER, "shop", "celery", timeout_s=1.0),)
    monkeypatch.setattr(monitor, "polled", lambda _broker, queue: [(0.0, monitor.depths[queue])])
    platform.house.inspections.answers["v2-default@pod"] = WorkerAnswer(queues=("default",))
    platform.run(60)
    assert platform.judgement("v2").verdict is Verdict.PENDING
    platform.run(90)
    for group in (None, "celery", "default"):
        assert "No worker consumes from celery" in platform.judgement("v2", group=group).reason
        assert platform.judgement("v2", group=group).verdict is Verdict.FAILED


@pytest.mark.parametrize(("depth", "is_suspect"), [(0, False), (9, True), (None, True)])
def test_a_group_is_scaled_to_zero_only_while_its_queue_is_empty(platform, depth, is_suspect):
    platform.stop("v1")
    platform.run(60)
    platform.house.queue_monitor.depths["celery"] = depth
    judgement = platform.judgement("v2", group="celery")
    assert (judgement.verdict, judgement.is_suspect) == (Verdict.ABSENT, is_suspect)


def test_a_job_that_no_survey_has_found_leaves_its_group_at_zero(platform):
    stated = Statement("job1", "shop", "reports", "v1", ("reports",))
    now = platform.house.clock.wall()
    platform.deliver(WorkerEvent("job@pod", now, online=True, is_start=True, statement=stated))
    platform.deliver(WorkerEvent("job@pod", now + 1, online=False, statement=stated))
    platform.run(60)
    judgement = platform.judgement("v2", group="reports")
    assert [(it.name, it.has_workers) for it in judgement.groups] == [("reports", False)]
    assert not judgement.is_suspect
    platform.house.queue_monitor.depths["reports"] = 1
    assert platform.judgement("v2", group="reports").is_suspect


def test_tasks_that_another_group_takes_do_not_wait_for_one_at_zero(platform):
    platform.start("v1", group="spot")
    platform.run(60)
    platform.stop("v1", group="spot")
    platform.run(60)
    platform.house.queue_monitor.depths["celery"] = 9
    assert not platform.judgement("v2", group="spot").is_suspect


def test_old_workers_that_start_in_place_of_the_new_ones_are_a_rollback(platform):
    platform.start("v2")
    platform.stop("v1")
    platform.run(120)
    platform.start("v1")
    platform.stop("v2")
    platform.run(30)
    release = platform.house.records.release("shop")
    assert (release.label, release.kind) == ("v1", ReleaseKind.ROLLBACK)


def test_each_app_has_its_own_releases_and_errors(platform):
    platform.start("v1", app="blog")
    platform.run(60)
    platform.start("v2", TaskEventKind.FAILED, app="blog")
    platform.run(30)
    assert platform.judgement("v2").reason == "no worker has announced it; the workers run v1"
    platform.start("v2")
    platform.run(120)
    assert platform.judgement("v2", is_strict=True).verdict is Verdict.GOOD
    assert platform.judgement("v2", app="blog").verdict is Verdict.FAILED


@pytest.fixture
def two_groups(platform):
    """The group celery has been judged good with v2, and the group mail still runs v1."""
    platform.start("v1", queue="mail")
    platform.run(60)
    platform.start("v2")
    platform.stop("v1")
    platform.run(130)
    return platform


def test_a_group_that_a_release_has_not_reached_is_a_doubt(two_groups):
    judgement = two_groups.judgement("v2")
    assert judgement.verdict is Verdict.GOOD
    assert judgement.doubts == ("not judged: the group mail runs v1",)
    assert two_groups.judgement("v2", is_strict=True).verdict is Verdict.PENDING
    assert two_groups.judgement("v2", group="celery", is_strict=True).verdict is Verdict.GOOD
    assert two_groups.judgement("v2", group="mail").verdict is Verdict.ABSENT
    two_groups.stop("v1", queue="mail")
    two_groups.run(STEP_S)
    assert two_groups.judgement("v2", is_strict=True).verdict is Verdict.PENDING
    two_groups.run(DEPARTED_AFTER_S)
    assert "mail has no worker" in two_groups.judgement("v2", is_strict=True).reason


def test_a_group_that_has_passed_gets_a_doubt_while_the_verdict_waits_for_another(platform):
    platform.start("v1", queue="mail")
    platform.run(60)
    platform.start("v2")
    platform.run(50)
    assert platform.verdicts("v2")["celery"] is Verdict.GOOD
    platform.ends["v2@pod"] = TaskEventKind.REVOKED
    platform.start("v2", queue="mail")
    platform.run(60)
    (doubt,) = platform.judgement("v2").doubts
    assert doubt.startswith("pay ends as revoked in")


def test_a_later_group_fails_by_itself_and_is_rolled_back_by_itself(two_groups):
    platform = two_groups
    platform.start("v2", TaskEventKind.FAILED, queue="mail")
    platform.stop("v1", queue="mail")
    platform.run(60)
    assert platform.verdicts("v2") == {"celery": "good", "mail": "failed"}
    assert platform.records() == [("v2", "failed"), ("v1", "done")]
    assert foremost_release(platform.house.records, "shop").label == "v2"
    platform.start("v1", queue="mail")
    platform.stop("v2", queue="mail")
    platform.run(30)
    assert foremost_release(platform.house.records, "shop") is None
    platform.start("v2", queue="mail")
    platform.run(60)
    assert platform.judgement("v2", is_strict=True).verdict is Verdict.GOOD
    assert platform.records() == [("v2", "done"), ("v1", "done")]


def test_groups_that_share_a_task_are_judged_by_their_own_errors(platform):
    platform.start("v1", group="spot")
    platform.run(60)
    platform.start("v2")
    platform.start("v2", TaskEventKind.FAILED, group="spot")
    platform.run(120)
    assert platform.verdicts("v2") == {"celery": "good", "spot": "failed"}


def test_images_with_different_names_are_tried_at_the_same_time(platform):
    platform.start("m1", queue="mail")
    platform.run(130)
    platform.start("m2", TaskEventKind.FAILED, queue="mail")
    platform.run(STEP_S)
    platform.start("v2")
    platform.run(60)
    assert platform.judgement("v2", is_strict=True).verdict is Verdict.GOOD
    assert platform.judgement("m2").verdict is Verdict.FAILED
    assert foremost_release(platform.house.records, "shop").label == "m2"


def test_a_long_verdict_fits_into_a_message(platform, monkeypatch):
    def wordy(release, *_, **__):
        doubts = tuple(f"{number}{'é' * 3000}" for number in range(20))
        return replace(release, verdict=Verdict.GOOD, doubts=doubts)

    monkeypatch.setattr(loop, "next_step", wordy)
    platform.start("v2")
    platform.run(2 * STEP_S)
    assert len(platform.judgement("v2").doubts) == 20


def test_other_branches_can_read_a_release_whose_worker_has_crashed(platform):
    """The store of these tests passes each record through the cluster's encoding."""
    platform.start("v2")
    platform.run(STEP_S)
    del platform.workers["v2@pod"]
    platform.run(60)
    (doubt,) = platform.judgement("v2").doubts
    assert doubt.startswith("the group celery failed once")
