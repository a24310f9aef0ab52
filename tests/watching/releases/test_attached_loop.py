"""When a branch judges attached workers, and what a caller who waits for the verdict is told."""

from math import inf

import gevent
import pytest

from cyme.models.records import ReleaseState
from cyme.models.releases import Verdict
from cyme.models.releases.groups import GroupRelease
from cyme.models.running_workers import Presence, RunningWorker
from cyme.store.group_releases import group_release_name, stored_histories
from cyme.values import replace
from cyme.watching.collecting.collector import Collecting
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.ledger.heard_workers import WorkerRecord
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.performance.attached_runs import Announced, AttachedRuns
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.releases.attached import loop, use_cases
from cyme.watching.releases.attached.facts import FIRST_ANSWER_S, AttachedFacts
from cyme.watching.releases.attached.loop import (
    NOTICE_PERIOD_S_MAX,
    WORKERS_RECONNECT_S,
    AttachedReleases,
)
from cyme.watching.releases.attached.outlines import Outlines
from cyme.watching.releases.attached.stranded_queues import StrandedQueues
from cyme.watching.releases.attached.use_cases import VERDICT_POLL_S, Verdicts
from cyme.watching.releases.attached.writer import GroupReleaseWriter
from cyme.watching.releases.inquiries import Inquiries
from cyme.watching.releases.rules.noticing import REPLACED_S
from cyme.watching.releases.rules.outlines import Review
from cyme.watching.releases.rules.verdicts import Judgement
from cyme.watching.releases.trial_lengths import TrialLengths
from cyme.watching.releases.writer import ReleaseWriter
from cyme.watching.workers.use_cases import Workers
from cyme.watching.workers.watch_coverage import WatchCoverage
from tests.controller.house import BROKER
from tests.doubles import double, recorder
from tests.watching.shop import NOW

WORKER = RunningWorker(
    id="w@h",
    node="w@h",
    state=Presence.RUNNING,
    release="v1",
    began_at=NOW,
    asked_at=NOW,
    group="a",
)


def reach(shop, label, number, **more):
    """Store that a release has reached the group of ``WORKER``."""
    release = GroupRelease(group="a", label=label, number=number, reached_at=number, **more)
    app = shop.records.app("shop")
    policy = shop.context.writes.policy_with(app, group_release_name(release), release)
    shop.records.commit([policy], 5.0)
    return release


@pytest.fixture
def facts(shop):
    shop.admin.instances.delete("w1")
    return double(
        AttachedFacts,
        workers=lambda _apps: {"shop": [WORKER]},
        groups=lambda _app: {},
        **{"broker_back_s.return_value": inf},
    )


@pytest.fixture
def watched():
    nobody = {"watched.return_value": (), "coverage": WatchCoverage()}
    return double(Workers, watched_broker=BROKER, watched_apps=lambda: ["shop"], **nobody)


@pytest.fixture
def writer(shop):
    return ReleaseWriter(shop.context, shop.service.statuses)


@pytest.fixture
def telemetry():
    collecting = double(Collecting, **{"ledgers.return_value": {}})
    return double(TaskMonitor, collecting=collecting, attached_runs=double(AttachedRuns))


@pytest.fixture
def step(shop, facts, writer, watched, telemetry):
    trial_lengths = double(TrialLengths, default_watch_s=lambda _app: 60.0)
    groups = GroupReleaseWriter(shop.context, writer)
    outlines = double(Outlines, **{"review.return_value": Review()})
    parts = trial_lengths, double(Inquiries), watched, telemetry, double(QueueMonitor)
    return AttachedReleases(shop.context, facts, writer, groups, *parts, outlines).step


@pytest.fixture
def wait(shop, facts, writer, watched, monkeypatch):
    monkeypatch.setattr(use_cases, "gevent", double(gevent, sleep=shop.clock.advance))
    releases = double(AttachedReleases, occupied_at=lambda _app: {})
    stranded = double(StrandedQueues, of=lambda _app, _groups: {})
    verdicts = Verdicts(shop.context, facts, writer, watched, releases, stranded)
    return lambda label="v1", wait_s=0: verdicts.wait("shop", label, is_strict=True, wait_s=wait_s)


def test_the_runs_of_a_new_release_get_its_number_at_once(step, telemetry):
    step()
    telemetry.attached_runs.learn.assert_called_with(
        {"w@h": Announced("shop", "v1", "a")}, {"shop": {"v1": 1}}, NOW
    )


def labels(shop):
    """Return the names of the releases, the first one first."""
    by_number = sorted(shop.records.releases_of("shop"), key=lambda each: each.number)
    return [each.label for each in by_number]


def test_a_new_watch_does_not_take_the_first_heartbeat_for_the_first_release(shop, facts, step):
    young = replace(WORKER, id="y@h", node="y@h", release="v2")
    facts.workers = lambda _apps: {"shop": [replace(young, asked_at=None)]}
    step()
    assert labels(shop) == []
    facts.workers = lambda _apps: {"shop": [replace(WORKER, began_at=NOW - 60), young]}
    shop.clock.advance(NOTICE_PERIOD_S_MAX)
    step()
    assert labels(shop) == ["v1", "v2"]


def test_a_worker_that_never_answers_gives_the_first_release_later(shop, facts, step):
    facts.workers = lambda _apps: {"shop": [replace(WORKER, asked_at=None)]}
    shop.clock.advance(FIRST_ANSWER_S + 1)
    step()
    assert labels(shop) == ["v1"]


@pytest.mark.parametrize("news", ["none", "survey", "heartbeat", "time"])
def test_steps_are_skipped_until_a_worker_may_name_a_release(
    shop, facts, step, watched, telemetry, news
):
    facts.workers = lambda _apps: {"shop": [replace(WORKER, release="")]}
    step()
    telemetry.attached_runs.learn.reset_mock()
    if news == "survey":
        watched.coverage.count_survey()
    shop.clock.advance(loop.NOTICE_PERIOD_S_MAX if news == "time" else 1.0)
    heard = WorkerRecord("w@h", "w@h", NOW, NOW, release="v1" if news == "heartbeat" else "")
    telemetry.collecting.ledgers.return_value = {
        "key": double(TaskLedger, present_workers=lambda _now: [heard])
    }
    step()
    assert telemetry.attached_runs.learn.called is (news != "none")


@pytest.mark.parametrize("obstacle", ["fenced", "not leading", "broker away", "own instances"])
def test_a_branch_that_is_not_responsible_or_sees_nothing_writes_nothing(
    shop, facts, step, obstacle
):
    if obstacle == "own instances":
        shop.put()
    shop.members.fenced = obstacle == "fenced"
    shop.set_leaders(is_here=lambda _broker: obstacle != "not leading")
    facts.broker_back_s.return_value = 0 if obstacle == "broker away" else inf
    step()
    assert shop.records.release("shop") is None


@pytest.mark.parametrize(
    ("seen_s", "back_s", "label"),
    [
        (REPLACED_S, WORKERS_RECONNECT_S, "v1"),
        (2 * REPLACED_S, inf, "v1"),
        (REPLACED_S / 2, inf, "v2"),
        (2 * REPLACED_S, WORKERS_RECONNECT_S - 1, "v2"),
    ],
)
def test_missing_workers_are_a_rollback_only_after_they_could_be_found(
    shop, facts, step, seen_s, back_s, label
):
    for number in (1, 2):
        shop.release(number, label=f"v{number}")
        reach(shop, f"v{number}", number, verdict=Verdict.GOOD)
    shop.clock.advance(seen_s)
    facts.broker_back_s.return_value = back_s
    step()
    assert shop.records.release("shop").label == label


@pytest.mark.parametrize(("seen_s", "back_s", "age_s"), [(20, 50, 60), (50, 20, 60), (50, 60, 20)])
def test_a_trial_counts_only_the_time_in_which_it_was_watched(
    shop, facts, step, monkeypatch, seen_s, back_s, age_s
):
    shop.clock.advance(seen_s)
    now = shop.clock.wall()
    release = shop.release(label="v1", state=ReleaseState.FIRST, created_at=now - age_s)
    trial = reach(shop, "v1", 1, began_at=now - age_s)
    monkeypatch.setattr(
        loop, "next_step", rule := recorder(loop.next_step, return_value=replace(trial))
    )
    facts.broker_back_s.return_value = back_s
    step()
    assert rule.call_args.kwargs == {"watched_s": 20, "now": now, "back_at": now - back_s}
    assert shop.records.release("shop") == release


@pytest.mark.parametrize(
    ("verdict", "groups"),
    [(Verdict.PENDING, {"a"}), (Verdict.GOOD, {"a"}), (Verdict.FAILED, {"", "a"})],
)
def test_workers_without_a_group_keep_only_a_failure_once_they_have_answered(
    shop, step, verdict, groups
):
    shop.release(label="v1", state=ReleaseState.FIRST, watch_s=60.0)
    unanswered = GroupRelease(group="", label="v1", number=1, verdict=verdict)
    name = group_release_name(unanswered)
    shop.records.commit(
        [shop.context.writes.policy_with(shop.records.app("shop"), name, unanswered)], 5.0
    )
    step()
    assert stored_histories(shop.records, "shop").keys() == groups


def test_an_open_verdict_is_awaited_for_as_long_as_the_caller_wants(shop, wait):
    notes = {"doubts": ("slow",), "unseen": ("pay",)}
    shop.release(label="v1", state=ReleaseState.FIRST, reason="begun", waits_for="tasks", **notes)
    assert wait(wait_s=6.5 * VERDICT_POLL_S) == Judgement(Verdict.PENDING, "tasks", 1, **notes)
    assert shop.clock.wall() == NOW + 6.5 * VERDICT_POLL_S


@pytest.mark.parametrize(
    ("changes", "verdict", "start"),
    [
        ({"has_passed": True}, Verdict.FAILED, "slow. That is a doubt"),
        ({"state": ReleaseState.FAILED}, Verdict.FAILED, "own reason"),
        ({"is_declared": True}, Verdict.UNKNOWN, "branch b1 runs Cyme 0.4"),
    ],
)
def test_a_final_verdict_comes_at_once_with_its_reason(shop, wait, changes, verdict, start):
    shop.release(label="v1", reason="own reason", doubts=("slow", "late"), **changes)
    judgement = wait(wait_s=60)
    assert (judgement.verdict, shop.clock.wall()) == (verdict, NOW)
    assert judgement.reason.startswith(start)


def test_an_absent_release_is_suspect_if_a_worker_has_announced_it(wait, watched):
    watched.watched.return_value = [RunningWorker(node="job@h", release="v2")]
    assert (wait("v2").is_suspect, wait("v3").is_suspect) == (True, False)


def test_an_absent_release_is_explained(shop, wait, watched):
    assert "has not begun its trial" in wait("v1").reason
    assert (
        wait("v0").reason == wait("v2").reason == "no worker has announced it; the workers run v1"
    )
    watched.is_watched_app.return_value = False
    assert "does not watch shop" in wait().reason
    shop.put()
    assert "'cyme deploy' judges" in wait().reason
