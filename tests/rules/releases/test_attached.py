"""Which releases attached workers show, and how their trials end."""

from dataclasses import replace

import pytest

from cyme.features.diagnosis.rules.observations import failed_release
from cyme.features.releases.rules.attached_trial import next_step
from cyme.features.releases.rules.errors import ErrorVerdict
from cyme.features.releases.rules.noticing import AttachedWorker, noticed
from cyme.features.releases.rules.task_comparison import Comparison, Tally
from cyme.models import releases
from cyme.models.records import EPOCH_STAMP, App, ReleaseState
from cyme.models.releases.attached import is_cut_short
from cyme.models.running_workers import release_name
from cyme.monitoring.performance.attached_runs import UNNUMBERED_MAX, AttachedRuns, UnnumberedRun
from cyme.monitoring.performance.worker_releases import rejected, withdrawn
from tests.rules.test_shipping import release

GROUP = "the group celery"
BUSY = Comparison(tallies={GROUP: Tally(ended=20)})


def record(number, label, state="done", **fields):
    times = {"created_at": 100.0 * number, "updated_at": 100.0 * number + 20, "watch_s": 120.0}
    return release(number, after=None, label=label, state=ReleaseState(state), **times, **fields)


def pod(label, began_at=200.0, **fields):
    usual = {"node": f"{label}@{began_at:g}", "queues": ("celery",), "registered": ("pay",)}
    return AttachedWorker(label=label, began_at=began_at, **usual | fields)


V1, ON_TRIAL = record(1, "v1", has_passed=True), record(2, "v2", "first")
GOOD, FAILED = record(2, "v2", has_passed=True), record(2, "v2", "failed")
BACK = record(3, "v1", undoes=2, restores=1)
OLD = pod("v1", 100)
CRASHED = {"ended_at": 210.0, "is_lost": True, "crashes": (200.0,)}

SIGHTS = {
    "no name": ([], [pod("")], None),
    "the oldest is the first": ([], [pod("v2"), OLD], "v1 deploy unknown"),
    "a new name": ([V1], [OLD, pod("v2")], "v2 deploy pending"),
    "a new name that crashed": ([V1], [OLD, pod("v2", **CRASHED)], "v2 deploy pending"),
    "a name that began before the rollback": ([BACK, FAILED, V1], [pod("v3")], "v3 deploy pending"),
    "a forgotten name": ([V1], [OLD, pod("v0", 50)], None),
    "a scale-up": ([GOOD, V1], [pod("v2"), pod("v2", 390), pod("v1", 390)], None),
    "a scale to zero": ([GOOD, V1], [pod("v2", ended_at=300)], None),
    "workers of other queues": (
        [GOOD, V1],
        [pod("v2", ended_at=300), pod("v1", queues=("x",))],
        None,
    ),
    "a rollback": ([FAILED, V1], [OLD, pod("v2", ended_at=300)], "v1 rollback good"),
    "a replacement": ([GOOD, V1], [OLD, pod("v2", ended_at=395)], None),
    "a crash loop": ([FAILED, V1], [OLD, pod("v2", **CRASHED)], None),
    "more of a failed one": ([FAILED, V1], [pod("v2", 390)], None),
    "a late restart": ([BACK, FAILED, V1], [OLD, pod("v2", 390, crashes=(200,))], None),
    "a second attempt": ([BACK, FAILED, V1], [OLD, pod("v2", 390)], "v2 deploy pending"),
    "a good one that was undone": ([BACK, GOOD, V1], [OLD, pod("v2", 390)], "v2 deploy pending"),
}


@pytest.mark.parametrize(("known", "workers", "expected"), SIGHTS.values(), ids=SIGHTS)
def test_what_counts_as_a_release(known, workers, expected):
    new = noticed(release(9, after=None), known, workers, 400.0)
    assert (new and f"{new.label} {new.kind} {releases.verdict_of(new)}") == expected
    assert not new or releases.is_baseline(new) != expected.endswith("pending")


def judged(workers, tasks, age_s):
    step = ON_TRIAL
    for _ in range(2):  # the first step may only note a crash
        if step.state is ReleaseState.FIRST:
            step = next_step(step, [OLD, *workers], tasks, watched_s=age_s, now=200.0 + age_s)
    return step


NEW, MAIL = pod("v2"), pod("v1", queues=("mail",))
KILLED = [pod("v2", node=name, **CRASHED) for name in "ab"]
RAISING = replace(BUSY, errors=ErrorVerdict(fault="pay raised"))
DOUBTED = replace(BUSY, errors=ErrorVerdict(doubts=("pay raised",), is_open=True))
TRIALS = {
    "an open doubt": ([NEW], replace(DOUBTED, has_baseline=True), 120, "good", "1 doubt"),
    "without earlier tasks": ([NEW], DOUBTED, 120, "unknown", "too few earlier"),
    "enough tasks": ([NEW], BUSY, 10, "good", "ran 20 tasks"),
    "too early": ([NEW], BUSY, 9, "pending", ""),
    "no task": ([NEW], Comparison(), 120, "unknown", "no task"),
    "an error": ([NEW], RAISING, 1, "failed", "pay raised"),
    "an error of ended workers": ([pod("v2", ended_at=201)], RAISING, 30, "failed", "pay raised"),
    "a hang": ([NEW], replace(BUSY, fault="hangs"), 30, "failed", "release 2 (v2) hangs"),
    "silence": ([pod("v2", silent_s=40)], BUSY, 50, "failed", "has not answered"),
    "two crashes": ([pod("v2", crashes=(200, 205))], BUSY, 20, "failed", "2 times"),
    "crashes of earlier code": ([pod("v2", crashes=(100, 150))], BUSY, 20, "good", ""),
    "a lost machine": ([NEW, *KILLED], BUSY, 120, "good", "1 doubt"),
    "no survivor": (KILLED, BUSY, 20, "failed", "a, b ended"),
    "another group may follow": ([NEW, MAIL], BUSY, 60, "pending", ""),
    "it does not": ([NEW, MAIL], BUSY, 120, "good", "no worker of the group mail"),
    "workers may return": ([], BUSY, 60, "pending", ""),
    "they do not": ([], BUSY, 120, "unknown", "have ended"),
}


@pytest.mark.parametrize("name", TRIALS)
def test_how_a_trial_ends(name):
    *facts, verdict, words = TRIALS[name]
    step = judged(*facts)
    assert releases.verdict_of(step) == verdict
    assert releases.verdict_of(step).is_final == (verdict != "pending")
    assert words in step.reason
    assert releases.has_gone_wrong(step) == (verdict == "failed")


def test_tasks_that_the_new_workers_lack_or_have_not_run_are_doubts():
    tallies = {GROUP: Tally(ended=20, awaited=("mail", "pay"))}
    tasks = Comparison(tallies=tallies, errors=ErrorVerdict(unseen=("mail", "pay")))
    assert judged([pod("v2", registered=("mail",))], tasks, 120).doubts == (
        "the new workers have not registered pay, which ran before",
        "the new workers have not run mail, which is frequent",
    )


def test_a_replaced_trial_is_no_failure_and_hides_no_error():
    replaced = releases.superseded(ON_TRIAL)
    assert (releases.verdict_of(replaced), releases.has_gone_wrong(replaced)) == ("unknown", False)
    assert (withdrawn([replaced]), rejected([replaced])) == (set(), {0, 2})


def test_cyme_neither_drives_nor_undoes_it():
    app = App(name="shop", spec=ON_TRIAL.after.spec, stamp=EPOCH_STAMP)
    assert not releases.needs_driver(app, ON_TRIAL)
    assert not releases.can_go_back(ON_TRIAL)
    assert "platform" in releases.way_back(ON_TRIAL)
    assert "platform" in failed_release(FAILED).advice
    assert "deploy again" in failed_release(replace(FAILED, label=None)).advice


def test_a_name_is_short_and_printable():
    assert (release_name(" v\x1b1\n"), len(release_name("x" * 999))) == ("v1", 200)


def test_runs_wait_for_the_number_of_their_release_within_bounds():
    runs, entered = AttachedRuns(), []
    assert (runs.number_of("plain", ""), runs.number_of("new", "v2")) == (0, None)
    run = UnnumberedRun("new", "", 0.0, lambda number, _: entered.append(number))
    runs.put_off(run)
    runs.learn({"new": "v2"}, {"v1": 1}, 1.0)
    assert entered == []
    runs.learn({"new": "v2"}, {"v1": 1, "v2": 2}, 2.0)
    for _ in range(UNNUMBERED_MAX + 1):
        runs.put_off(run)
    assert entered == [2, 0]
    runs.learn({}, {"v1": 1}, 15.0)
    assert entered.count(0) == UNNUMBERED_MAX + 1


def test_only_an_earlier_branch_cuts_a_trial_short():
    assert not is_cut_short(judged([NEW], BUSY, 10))
    assert is_cut_short(replace(ON_TRIAL, state=ReleaseState.DONE, is_declared=True))


@pytest.mark.parametrize(("back_at", "verdict"), [(199.0, "failed"), (215.0, "pending")])
def test_workers_that_an_outage_has_cut_off_have_not_crashed(back_at, verdict):
    step = next_step(ON_TRIAL, [OLD, *KILLED], BUSY, watched_s=15, now=230.0, back_at=back_at)
    assert (releases.verdict_of(step), step.doubts) == (verdict, None)
