"""Which instances and reports count for the next step of a release."""

from cyme.models.workers import WorkerProgress
from cyme.values import replace
from cyme.watching.releases.rules.errors import ErrorVerdict
from cyme.watching.releases.rules.rollout import next_step, stranded
from tests.rules.releases.samples import change, deploy
from tests.rules.releases.test_rollout import BUSY, FIRST, REVERTING, RUNNING, UP, first, fleet


def test_a_worker_that_was_never_on_trial_is_not_shut_down_when_its_branch_is_gone():
    assert stranded(deploy(state=REVERTING, tried=("w1",)), fleet(without=["b2"])) == []


def test_only_the_owner_of_an_instance_reports_its_worker():
    usual = fleet()
    stale = replace(usual.reports["b1"], workers=(WorkerProgress(instance="w2", failures=2),))
    step = next_step(first(), replace(usual, reports={"b2": usual.reports["b2"], "b1": stale}))
    assert step.state is RUNNING


def test_a_trial_goes_on_without_an_instance_that_was_deleted():
    assert next_step(first(trial=("w9",)), fleet()).state is RUNNING


def test_a_failing_stand_in_is_not_excused_beside_workers_that_run():
    usual = fleet()
    stand_in = replace(usual.instances[0], name="w1-trial", queues=("dq.w1-trial",))
    report = usual.reports["b1"]
    failing = WorkerProgress(instance="w1-trial", is_failing=True)
    reports = usual.reports | {"b1": replace(report, workers=(*report.workers, failing))}
    everyone = replace(usual, instances=[*usual.instances, stand_in], reports=reports)
    step = next_step(deploy(), everyone)
    assert (step.state, step.excused) == (FIRST, ())


def test_a_change_of_the_app_notes_no_single_failure():
    _, release = change(state=FIRST, first="w2")
    step = next_step(release, fleet(w2=UP | {"failures": 1}))
    assert (step.state, step.doubts) == (RUNNING, None)


def test_the_next_part_waits_for_an_error_that_may_pass():
    tasks = replace(BUSY, errors=ErrorVerdict(pending="pay raised"))
    step = next_step(deploy(state=RUNNING, reached="w1"), fleet(tasks=tasks))
    assert step.reached == "w1"
    assert step.waits_for == "an error fails the release unless it passes soon"
