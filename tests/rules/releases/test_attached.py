"""Which releases attached workers show, and how their trials end."""

import pytest

from cyme.models import releases
from cyme.models.records import EPOCH_STAMP, App, ReleaseState
from cyme.models.releases.attached import is_cut_short
from cyme.models.releases.groups import GroupRelease
from cyme.models.running_workers import Life, Presence, RunningWorker, release_name
from cyme.values import replace
from cyme.watching.diagnosis.rules.observations import failed_release
from cyme.watching.performance.attached_runs import (
    UNNUMBERED_MAX,
    Announced,
    AttachedRuns,
    UnnumberedRun,
)
from cyme.watching.performance.worker_releases import rejected, withdrawn
from cyme.watching.releases.rules.attached_trial import next_step
from cyme.watching.releases.rules.blame import Health
from cyme.watching.releases.rules.errors import ErrorVerdict
from cyme.watching.releases.rules.task_comparison import Comparison, Tally
from tests.rules.test_shipping import release

GROUP = "the group celery"
BUSY = Comparison(tallies={GROUP: Tally(ended=20)})


def record(number, label, state="done", **fields):
    times = {"created_at": 100.0 * number, "updated_at": 100.0 * number + 20, "watch_s": 120.0}
    return release(number, after=None, label=label, state=ReleaseState(state), **times, **fields)


def pod(label, began_at=200.0, *, queues=("celery",), ended_at=None, crashes=(), **fields):
    usual = {
        "node": f"{label}@{began_at:g}",
        "group": "celery",
        "registered": ("pay",),
        "state": Presence.RUNNING if ended_at is None else Presence.GONE,
        "asked_at": began_at,
        "seen_at": ended_at or began_at,
    }
    return RunningWorker(
        release=label,
        began_at=began_at,
        lasting_queues=queues,
        deaths=tuple(Life(each, each + 1) for each in crashes),
        **usual | fields,
    )


V1, ON_TRIAL = record(1, "v1", has_passed=True), record(2, "v2", "first")
GOOD, FAILED = record(2, "v2", has_passed=True), record(2, "v2", "failed")
BACK = record(3, "v1", undoes=2, restores=1)
OLD = pod("v1", 100)
CRASHED = {"ended_at": 210.0, "is_lost": True, "crashes": (200.0,)}

TRIAL = GroupRelease(group="celery", label="v2", number=2, began_at=200.0, watch_s=120.0)


def judged(workers, tasks, age_s):
    step = TRIAL
    for _ in range(2):  # the first step may only note a crash
        if step.is_on_trial:
            everyone = [OLD, *workers]
            step = next_step(
                step, ON_TRIAL, everyone, tasks, Health(), watched_s=age_s, now=200.0 + age_s
            )
    return step


NEW, MAIL = pod("v2"), pod("v2", group="mail", crashes=(200, 205))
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
    "silence": (
        [pod("v2", state=Presence.SILENT, is_quiet=True, seen_at=210)],
        BUSY,
        50,
        "failed",
        "has not answered",
    ),
    "two crashes": ([pod("v2", crashes=(200, 205))], BUSY, 20, "failed", "2 times"),
    "crashes of earlier code": ([pod("v2", crashes=(100, 150))], BUSY, 20, "good", ""),
    "a lost machine": ([NEW, *KILLED], BUSY, 120, "good", "1 doubt"),
    "no survivor": (KILLED, BUSY, 20, "failed", "a, b ended"),
    "crashes in another group": ([NEW, MAIL], BUSY, 60, "good", ""),
    "no answer yet": ([pod("v2", registered=())], BUSY, 60, "good", ""),
    "workers may return": ([], BUSY, 60, "pending", ""),
    "they do not": ([], BUSY, 120, "unknown", "have ended"),
}


@pytest.mark.parametrize("name", TRIALS)
def test_how_a_trial_ends(name):
    *facts, verdict, words = TRIALS[name]
    step = judged(*facts)
    assert step.verdict == verdict
    assert step.verdict.is_final == (verdict != "pending")
    assert words in step.reason


def test_a_task_that_the_new_workers_lack_is_a_doubt_and_one_that_has_not_come_is_named():
    tallies = {GROUP: Tally(ended=20, awaited=("mail", "pay"))}
    tasks = Comparison(tallies=tallies, errors=ErrorVerdict(unseen=("mail", "pay")))
    step = judged([pod("v2", registered=("mail",))], tasks, 120)
    assert step.doubts == ("the new workers have not registered pay, which ran before",)
    step = judged([pod("v2", registered=("mail", "pay"))], tasks, 120)
    assert not step.doubts
    assert "cannot tell whether mail, pay is no longer sent" in step.reason


def test_a_trial_names_the_task_that_it_waits_for():
    tasks = Comparison(tallies={GROUP: Tally(ended=20, awaited=("pay",))})
    assert judged([NEW], tasks, 30).waits_for.startswith("the group celery has not run pay yet")
    assert judged([NEW], tasks, 120).waits_for == ""
    assert judged([NEW], BUSY, 5).waits_for == ""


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


def test_a_failed_release_names_the_retry_if_a_worker_has_run_it():
    failed = FAILED, replace(FAILED, label=None, first="w1"), replace(FAILED, label=None, first="")
    advices = (failed_release(each).advice for each in failed)
    assert ["'cyme retry -a shop --since" in each for each in advices] == [True, True, False]


def test_a_name_is_short_and_printable():
    assert (release_name(" v\x1b1\n"), len(release_name("x" * 999))) == ("v1", 200)


def test_runs_wait_for_the_number_of_their_release_within_bounds():
    runs, entered = AttachedRuns(), []
    assert (runs.number_of("plain", "shop", ""), runs.number_of("new", "shop", "v2")) == (0, None)
    run = UnnumberedRun("new", "shop", "", 0.0, lambda _app, number, _at: entered.append(number))
    runs.put_off(run)
    workers = {"new": Announced("shop", "v2"), "plain": Announced("shop", "")}
    runs.learn(workers, {"shop": {"v1": 1}}, 1.0)
    assert (entered, runs.number_of("plain", "shop", "")) == ([], 0)
    runs.learn(workers, {"shop": {"v1": 1, "v2": 2}}, 2.0)
    for _ in range(UNNUMBERED_MAX + 1):
        runs.put_off(run)
    assert entered == [2, 0]
    runs.learn({}, {"shop": {"v1": 1}}, 20.0)
    assert entered.count(0) == UNNUMBERED_MAX + 1


def test_a_run_waits_until_its_worker_has_named_its_app():
    runs, entered = AttachedRuns(), []
    numbers = {"shop": {"v2": 2}, "blog": {"v2": 7}}
    runs.learn({}, numbers, 0.0)
    assert runs.number_of("new", "shop", "v2") is None
    runs.put_off(UnnumberedRun("new", "shop", "v2", 0.0, lambda *given: entered.append(given)))
    runs.learn({"new": Announced("blog", "v2", "mail")}, numbers, 1.0)
    assert (runs.group_of("new"), runs.group_of("unknown")) == ("mail", "")
    assert (entered, runs.number_of("new", "shop", "v2")) == ([("blog", 7, 1.0)], None)


def test_the_run_of_a_worker_that_has_left_counts_for_its_label_in_the_end():
    runs, entered = AttachedRuns(), []
    runs.put_off(UnnumberedRun("gone", "shop", "v2", 0.0, lambda *given: entered.append(given)))
    runs.learn({}, {"shop": {"v2": 2}}, 20.0)
    assert entered == [("shop", 2, 20.0)]


def test_only_an_earlier_branch_cuts_a_trial_short():
    assert not is_cut_short(GOOD)
    assert is_cut_short(replace(ON_TRIAL, state=ReleaseState.DONE, is_declared=True))


@pytest.mark.parametrize(("back_at", "verdict"), [(199.0, "failed"), (215.0, "pending")])
def test_workers_that_an_outage_has_cut_off_have_not_crashed(back_at, verdict):
    step = next_step(
        TRIAL, ON_TRIAL, [OLD, *KILLED], BUSY, Health(), watched_s=15, now=230.0, back_at=back_at
    )
    assert (step.verdict, step.doubts) == (verdict, ())
