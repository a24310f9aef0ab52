"""The platform of a week acts as Kubernetes does, and the pipeline notes each wrong answer."""

from contextlib import nullcontext
from types import SimpleNamespace

import gevent
import pytest

from cyme.values import replace
from tests.support.days.weeks import WORKLOADS, Flaw, Rollout, Week
from tests.support.playing.virtual_time import virtual_time
from tests.support.playing.weeks import pipeline
from tests.support.playing.weeks.databases import connected
from tests.support.playing.weeks.pipeline import Pipeline
from tests.support.playing.weeks.pods import Containers, Deployment

WEEK = Week(seed=0, length_s=60.0, broker="valkey-9", rollouts=())
WEB, _, MAIL, JOBS, _, SEARCH = WORKLOADS


@pytest.fixture
def clock():
    with virtual_time() as clock:
        yield clock


def containers_of(workload, clock):
    containers = Containers(workload, WEEK.day_of(workload), clock)
    containers.start()
    return containers


def releases_in(containers):
    return sorted(each.label for each in containers.workers.values())


def test_a_database_has_only_its_own_tasks(clock):
    database = connected([containers_of(each, clock) for each in (WEB, SEARCH)])
    assert database.names == (WEB.task,)


def test_a_worker_that_is_terminated_twice_ends_once(clock):
    containers = containers_of(WEB, clock)
    worker = containers.run("web-0", "v0")
    containers.terminate(worker)
    containers.terminate(worker)
    assert containers.workers == {}


def test_a_worker_of_the_wrong_queue_gets_no_task(clock):
    containers = containers_of(WEB, clock)
    containers.build("v1", Flaw.WRONG_QUEUE)
    worker = containers.run("web-0", "v1")
    gevent.sleep(30)
    assert not worker.begun
    assert containers.depth(WEB.queue) > 0


def test_a_rollout_leaves_a_running_job_alone(clock):
    containers = containers_of(JOBS, clock)
    deployment = Deployment("reports", [containers])
    deployment.add(deployment.images, 1)
    deployment.images = {containers: "v1"}
    deployment.roll()
    assert releases_in(containers) == ["v0"]


def test_a_rolling_update_keeps_the_ready_pods_until_a_new_one_is_ready(clock):
    containers = containers_of(WEB, clock)
    deployment = Deployment("web", [containers])
    deployment.run()
    gevent.sleep(5)
    deployment.images = {containers: "v1"}
    rolling = gevent.spawn(deployment.roll)
    gevent.sleep(5)
    assert releases_in(containers) == ["v0", "v0", "v1"]
    rolling.get(timeout=60)
    gevent.sleep(5)
    assert releases_in(containers) == ["v1", "v1"]


def wrong_watch(_database):
    """Stands for a watch that has raised one false alert, and shows no tasks."""
    alerts = [SimpleNamespace(app="billing", reason="it is wrong")]
    fleet = SimpleNamespace(put=lambda *_, **__: None)
    reports = SimpleNamespace(recent=lambda _: [])
    watch = SimpleNamespace(
        alerts=lambda: alerts,
        loops=SimpleNamespace(alerts=SimpleNamespace(firing=list)),
        service=SimpleNamespace(apps=fleet, queues=fleet, task_reports=reports),
    )
    return nullcontext(watch)


@pytest.fixture
def mistakes_of(clock, monkeypatch):
    """Play a minute to one wrong watch, whose gate passes a release after some seconds."""

    def play(*rollouts, at_gate=id):
        def passes(played, _watch, _rollout):
            gevent.sleep(5)
            at_gate(played)
            return True

        monkeypatch.setattr(pipeline, "running", wrong_watch)
        monkeypatch.setattr(pipeline, "WATCHES", 1)
        monkeypatch.setattr(pipeline, "WARM_UP_S", 5.0)
        monkeypatch.setattr(Pipeline, "_passes", passes)
        played = Pipeline(replace(WEEK, rollouts=rollouts), clock, id)
        try:
            played.run()
        finally:
            played.close()
        return played.mistakes

    return play


def test_a_false_alert_is_noted(mistakes_of):
    assert "a false alert for billing before 60 s: it is wrong" in mistakes_of()


def test_the_tasks_are_checked_before_a_new_watch_and_a_rollout_and_at_the_end(mistakes_of):
    mistakes = mistakes_of(Rollout(at_s=10.0, workload=MAIL, release="v1", has_new_watch=True))
    assert [each for each in mistakes if each.startswith(MAIL.task)] == [
        f"{MAIL.task} shows under set() at {at_s} s" for at_s in (5, 10, 60)
    ]


def test_a_rolling_update_starts_one_pod_of_its_own_workload_before_the_verdict(mistakes_of):
    seen = []

    def look(played):
        seen.append(releases_in(played._containers[MAIL]))

    mistakes_of(Rollout(at_s=10.0, workload=MAIL, release="v1"), at_gate=look)
    assert seen == [["v0", "v0", "v1"]]
