"""What one step over the attached workers of an app writes, and what it leaves alone."""

from math import inf

import pytest

from cyme.brokers.keys import broker_key
from cyme.errors import Conflict
from cyme.models.records import ReleaseState
from cyme.models.releases import Verdict
from cyme.models.releases.groups import GroupRelease
from cyme.models.running_workers import Presence, RunningWorker
from cyme.store.group_releases import group_release_name, stored_histories
from cyme.values import replace
from cyme.watching.collecting.collector import Collecting
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.ledger.task_stats import Send, TaskLedger
from cyme.watching.ledger.watched_apps import WatchedApps
from cyme.watching.performance.attached_runs import AttachedRuns
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.releases.attached import loop
from cyme.watching.releases.attached.facts import AttachedFacts
from cyme.watching.releases.attached.loop import ANSWERS_FOR_QUEUES_S, AttachedReleases
from cyme.watching.releases.attached.outlines import Outlines
from cyme.watching.releases.attached.stranded_queues import FRESH_S, StrandedQueues
from cyme.watching.releases.attached.use_cases import Verdicts
from cyme.watching.releases.attached.writer import GroupReleaseWriter
from cyme.watching.releases.inquiries import Inquiries
from cyme.watching.releases.rules.blame import Health
from cyme.watching.releases.rules.noticing import Change
from cyme.watching.releases.rules.outlines import Review
from cyme.watching.releases.trial_lengths import TrialLengths
from cyme.watching.releases.writer import ReleaseWriter
from cyme.watching.workers.use_cases import Workers
from cyme.watching.workers.watch_coverage import WatchCoverage
from tests.controller.house import BROKER
from tests.doubles import double, spy
from tests.rules.releases.test_group_queues import LOSING, LOSS
from tests.watching.releases.test_attached import Platform
from tests.watching.shop import NOW, row

GOOD = Verdict.GOOD
WORKER = RunningWorker(
    id="w@h",
    node="w@h",
    state=Presence.RUNNING,
    release="v1",
    began_at=NOW,
    group="a",
    lasting_queues=("orders",),
)
ENDED = replace(WORKER, id="x@h", node="x@h", state=Presence.GONE, seen_at=NOW)


def store(shop, group="a", label="v1", **more):
    """Store that a release has reached a group."""
    usual = {"number": 1, "reached_at": NOW, "began_at": NOW, "watch_s": 60.0}
    release = GroupRelease(group=group, label=label, **usual | more)
    app = shop.records.app("shop")
    policy = shop.context.writes.policy_with(app, group_release_name(release), release)
    shop.records.commit([policy], 5.0)
    return release


def latest(shop, group="a"):
    return stored_histories(shop.records, "shop")[group][0]


class Watch:
    """The loop with real writers. A trial stays open unless its group is among ``passing``."""

    def __init__(self, shop):
        self.workers = [replace(WORKER, asked_at=NOW)]
        self.passing = set()
        self.facts = double(
            AttachedFacts,
            workers=lambda _apps: {"shop": self.workers},
            groups=lambda _app: {},
            broker_back_s=lambda: inf,
            compared=lambda *_: LOSING,
        )
        self.watched = double(
            Workers,
            watched_broker=BROKER,
            watched_apps=lambda: ["shop"],
            watched=lambda _app: self.workers,
            coverage=WatchCoverage(),
        )
        self.ledger = double(TaskLedger, sends={}, present_workers=lambda _now: [])
        collecting = double(Collecting, ledgers=lambda: {broker_key(BROKER): self.ledger})
        self.runs = double(AttachedRuns)
        self.inquiries = double(Inquiries, **{"health_of_group.return_value": Health()})
        self.monitor = double(QueueMonitor, **{"polled.return_value": []})
        writer = ReleaseWriter(shop.context, shop.service.statuses)
        self.writer = GroupReleaseWriter(shop.context, writer)
        self.loop = AttachedReleases(
            shop.context,
            self.facts,
            writer,
            self.writer,
            double(TrialLengths, default_watch_s=lambda _app: 60.0),
            self.inquiries,
            self.watched,
            double(TaskMonitor, collecting=collecting, attached_runs=self.runs),
            self.monitor,
            double(Outlines, **{"review.return_value": Review()}),
        )
        self.step = self.loop.step
        self.stranded = double(StrandedQueues, **{"of.return_value": {}})
        self._verdicts = Verdicts(
            shop.context, self.facts, writer, self.watched, self.loop, self.stranded
        )

    def next_step(self, trial, *_, **__):
        return replace(trial, verdict=GOOD) if trial.group in self.passing else trial

    def judgement(self, label):
        return self._verdicts.wait("shop", label, is_strict=False, wait_s=0)


@pytest.fixture
def watch(shop, monkeypatch):
    shop.admin.instances.delete("w1")
    watch = Watch(shop)
    monkeypatch.setattr(loop, "next_step", watch.next_step)
    return watch


def test_no_step_is_skipped_once_an_app_has_a_named_release(shop, watch):
    shop.release(label="v1")
    watch.step()
    watch.runs.learn.reset_mock()
    watch.step()
    assert watch.runs.learn.called


def test_the_first_name_has_no_trial_although_cyme_has_deployed_the_app_before(shop, watch):
    shop.release(updated_at=NOW - 100)
    watch.step()
    assert latest(shop).verdict is Verdict.UNKNOWN
    assert watch.runs.learn.call_args.args[1] == {"shop": {"v1": 2}}


def test_only_a_running_worker_occupies_a_group(watch):
    watch.workers = [WORKER, replace(ENDED, group="b")]
    watch.step()
    assert watch.loop.occupied_at("shop") == {"a": NOW}


def test_an_empty_group_that_is_not_stored_is_forgotten(watch):
    watch.step()
    watch.workers = []
    watch.step()
    assert watch.loop.occupied_at("shop") == {}


@pytest.mark.parametrize(
    ("fields", "depth", "is_reopened"),
    [
        ({}, 9, True),
        ({}, 0, False),
        ({"verdict": Verdict.FAILED}, 9, False),
        ({"watch_s": 0.0}, 9, False),
        ({"reached_at": NOW - ANSWERS_FOR_QUEUES_S}, 9, False),
    ],
    ids=["tasks wait", "none waits", "it has failed", "it had no trial", "it is old"],
)
def test_a_recent_trial_reopens_if_tasks_wait_in_a_left_queue(
    shop, watch, fields, depth, is_reopened
):
    shop.release(label="v1")
    store(shop, label="v0", verdict=GOOD, reached_at=1.0, queues=("mail",))
    store(shop, **{"verdict": GOOD} | fields)
    watch.workers = [replace(ENDED, release="v0", began_at=-1.0, lasting_queues=("mail",)), WORKER]
    watch.monitor.polled.return_value = [(0.0, depth)]
    watch.step()
    assert latest(shop).is_on_trial is is_reopened


@pytest.mark.parametrize(
    "workers",
    [
        [replace(WORKER, release="v0")],
        [WORKER, replace(WORKER, id="x@h", node="x@h", group="")],
        [replace(ENDED, group="", seen_at=NOW - 5, began_at=NOW - 9)],
    ],
    ids=["they are gone", "one has not answered", "one has ended before"],
)
def test_a_good_verdict_without_a_group_stays_until_its_workers_have_joined_one(
    shop, watch, workers
):
    shop.release(label="v1")
    unanswered = store(shop, "", verdict=GOOD)
    watch.workers = workers
    watch.step()
    assert latest(shop, "") == unanswered


@pytest.mark.parametrize(("is_fresh", "verdict"), [(True, GOOD), (False, Verdict.PENDING)])
def test_a_trial_passes_only_after_a_fresh_diagnosis(shop, watch, is_fresh, verdict):
    shop.release(label="v1", state=ReleaseState.FIRST)
    store(shop)
    watch.passing = {"a"}
    watch.inquiries.take_last_look.return_value = is_fresh
    watch.step()
    assert latest(shop).verdict is verdict


@pytest.mark.parametrize(
    ("fields", "third", "doubts"),
    [
        ({}, Verdict.UNKNOWN, (LOSS.text,)),
        ({}, Verdict.PENDING, ()),
        ({"label": "v0"}, Verdict.UNKNOWN, ()),
        ({"verdict": Verdict.UNKNOWN}, Verdict.UNKNOWN, ()),
        ({"doubts": ("slow",)}, Verdict.UNKNOWN, ("slow",)),
    ],
    ids=["reviewed", "a trial is open", "another name", "not judged", "doubted before"],
)
def test_the_last_trial_reviews_the_groups_that_have_passed_without_a_doubt(
    shop, watch, fields, third, doubts
):
    shop.release(label="v1", state=ReleaseState.FIRST)
    store(shop)
    store(shop, "b", **{"verdict": GOOD} | fields)
    store(shop, "c", verdict=third)
    watch.passing = {"a"}
    watch.step()
    assert (latest(shop).verdict, latest(shop, "b").doubts) == (GOOD, doubts)


@pytest.mark.parametrize(("earlier", "unread"), [(GOOD, set()), (Verdict.FAILED, {"fax"})])
def test_only_a_kept_release_shows_that_a_queue_was_in_use(shop, watch, earlier, unread):
    shop.release(label="v1", state=ReleaseState.FIRST)
    store(shop, label="v0", verdict=earlier, reached_at=1.0)
    store(shop)
    watch.ledger.sends = {Send("fax", "old@h", "v0"): NOW - 999, Send("fax", "w@h", "v1"): NOW}
    watch.step()
    *_, scope = watch.inquiries.health_of_group.call_args.args
    assert scope.unread == unread


def test_a_finished_record_is_not_summed_up_again(shop, watch):
    failed = shop.release(label="v1", state=ReleaseState.FAILED, reason="it raised")
    store(shop, verdict=GOOD)
    watch.step()
    assert shop.records.release("shop") == failed


# --- the writer -----------------------------------------------------------------------------------


@pytest.mark.parametrize("news", ["app", "release"])
def test_a_change_is_not_noted_if_another_writer_came_first(shop, watch, news):
    app = shop.records.app("shop")
    record = None
    if news == "app":
        shop.admin.apps.put("shop", {"stop_timeout": 7})
    else:
        record = replace(shop.release(), label="v1")
    with pytest.raises(Conflict, match="'shop' has changed meanwhile"):
        watch.writer.note(app, Change(GroupRelease(group="a", label="v1"), record=record))
    assert not stored_histories(shop.records, "shop")


def test_a_step_that_changes_nothing_writes_nothing(shop, watch):
    record = shop.release(label="v1", state=ReleaseState.FIRST)
    trial = store(shop)
    app = shop.records.app("shop")
    commit = spy(shop.records, "commit")
    watch.writer.take_step(app, record, trial, trial)
    watch.writer.sum_up(app, record, record)
    commit.assert_not_called()


# --- verdicts -------------------------------------------------------------------------------------


def test_the_workers_of_a_good_release_do_not_make_it_suspect(shop, watch):
    shop.release(label="v1", has_passed=True)
    judgement = watch.judgement("v1")
    assert (judgement.verdict, judgement.is_suspect) == (GOOD, False)


def test_a_verdict_reads_only_the_queues_of_empty_groups_that_lack_the_release(shop, watch):
    shop.release(label="v1")
    store(shop, "reached", verdict=GOOD)
    store(shop, "occupied", "v0", verdict=GOOD)
    store(shop, "empty", "v0", verdict=GOOD)
    watch.facts.groups = lambda _app: {"reached": False, "occupied": True, "empty": False}
    watch.judgement("v1")
    watch.stranded.of.assert_called_once_with("shop", ["empty"])


def test_an_absence_names_only_the_releases_that_run(watch):
    watch.workers = [WORKER, replace(ENDED, release="v0"), replace(WORKER, node="p@h", release="")]
    notes = watch.judgement("v2").reason.split("; ")
    assert notes[1] == "the workers run v1"
    assert notes[2].startswith("Cyme cannot tell the release of p@h")


# --- queues without workers -----------------------------------------------------------------------


@pytest.mark.parametrize(("age_s", "filled"), [(0.0, {}), (FRESH_S, {"celery": ["celery"]})])
def test_a_fresh_poll_of_a_stored_groups_queue_spares_a_request(age_s, filled):
    platform = Platform()
    try:
        platform.start("v1")
        platform.run(20)
        facts = double(AttachedFacts, groups=lambda _app: {})
        apps = double(WatchedApps, names=lambda: ["shop"], broker=BROKER)
        monitor = double(QueueMonitor, polled=lambda *_: [(age_s, 0)])
        monitor.look.return_value = row("celery", 9)
        queues = StrandedQueues(platform.service.context, facts, apps, monitor)
        assert queues.of("shop", ["celery", "forgotten"]) == filled
    finally:
        platform.house.stop()
