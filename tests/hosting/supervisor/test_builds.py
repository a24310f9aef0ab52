"""A branch learns of shipped code before it has built the bundle."""

from pathlib import Path

import pytest

from cyme.controller.application import builds
from cyme.errors import WorkerStartFailed
from cyme.hosting.supervisor.rules import decide
from cyme.models.application import Application
from cyme.models.status import InstanceState
from cyme.models.workers import FAILURES_FATAL
from tests.hosting.supervisor.world import running
from tests.launches import by_spec

BUNDLE = "0123456789abcdef"


@pytest.fixture
def directory(world, tmp_path, monkeypatch):
    """The directory of a bundle, without which its application does not load."""
    monkeypatch.setattr(builds, "BUILD_POLL_S", 0)
    loaded = {}

    def load(source):
        if not Path(source.workdir).exists():
            raise WorkerStartFailed("there is no such directory")
        return loaded.setdefault(source.celery_app, Application())

    world.load = load
    world.find_application.answer_with(by_spec(lambda spec: loaded.get(spec.celery_app)))
    return tmp_path / "bundles" / BUNDLE


@pytest.fixture(params=["running", "new"])
def waiting(request, world, directory):
    if request.param == "running":
        running(world, "w1")
    world.put("w1", celery_app="shop", workdir=str(directory))
    world.pass_time(30)


@pytest.mark.usefixtures("waiting")
def test_a_worker_waits_for_the_build_without_a_failure(world, directory):
    progress = world.supervisor.progress("w1")
    assert (progress.failures, progress.silent_s) == (0, 0)
    directory.mkdir(parents=True)
    world.builds.note_end(BUNDLE)
    world.pass_time(15)
    assert world.state("w1") is InstanceState.RUNNING
    assert world.workers.launches[-1].workdir == str(directory)


@pytest.mark.usefixtures("waiting")
def test_a_failed_build_is_the_failure_of_the_worker(world):
    world.builds.note_end(BUNDLE, "the disk is full")
    world.pass_time(2)
    progress = world.supervisor.progress("w1")
    assert progress.failures == FAILURES_FATAL
    assert progress.trouble == f"This branch cannot build the bundle {BUNDLE}: the disk is full"


def test_instances_that_wait_for_the_build_do_not_blame_the_code(world, directory):
    for name in ("w1", "w2"):
        world.put(name, celery_app="shop", workdir=str(directory))
        world.pass_time(30)
    for name in ("w1", "w2"):
        assert world.supervisor.status(name).reason == decide.BUILDS
