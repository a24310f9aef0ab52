"""Workers restart when the code of their application changes, once it can be loaded."""

import os

import pytest

from cyme.controller.application.autoreload import Autoreload
from cyme.errors import WorkerStartFailed
from cyme.models.application import Application
from cyme.models.records import App, Instance, ReleaseState, Stamp, WorkerSpec
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from tests.rules.releases.samples import deploy
from tests.support.clock import FakeClock
from tests.support.store import MemoryStore

STAMP = Stamp(1, 0, "b1")


class Applications:
    """An application of one file that may be broken."""

    def __init__(self, path):
        self.path, self.broken = path, ""
        self.application, self.asked = self._read(), set()

    def _read(self):
        return Application(files=((str(self.path), self.path.stat().st_mtime_ns),))

    def known(self, source):
        self.asked.add(source.workdir)
        return self.application

    def load(self, source):
        if self.broken:
            raise WorkerStartFailed(self.broken)
        self.application = self._read()
        return self.application


class Project:
    def __init__(self, path):
        self.path = path
        path.write_text("one")
        clock = FakeClock()
        app = App(name="shop", spec=WorkerSpec(celery_app="shop"), stamp=STAMP)
        instances = [
            Instance(name=name, app="shop", home=owner, owner=owner, spec=WorkerSpec(), stamp=STAMP)
            for name, owner in (("w1", "b1"), ("w2", "b1"), ("w3", "b2"))
        ]
        records = RecordStore(MemoryStore([app, *instances]), clock, "b1")
        records.load()
        self.records = records
        self.journal = Journal(clock, "b1")
        self.events = []
        self.journal.subscribe(self.events.append)
        self.applications = Applications(path)
        self.restarted = []
        self.autoreload = Autoreload(
            records=records,
            applications=self.applications,
            python="python",
            restart=self.restarted.append,
            journal=self.journal,
        )

    def change(self, moment):
        os.utime(self.path, (moment, moment))

    def poll(self, times=2):
        for _ in range(times):
            self.autoreload.poll()
        restarted, self.restarted[:] = list(self.restarted), []
        return restarted


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path / "shop.py")


def test_workers_of_this_branch_restart_once_for_a_change_that_is_complete(project):
    assert project.poll() == []
    project.change(1000)
    assert project.poll(1) == []  # whoever writes may go on
    assert project.poll(1) == ["w1", "w2"]
    assert project.poll() == []
    assert [event.reason for event in project.events] == ["shop.py changed, so its workers restart"]


def test_code_that_cannot_be_loaded_restarts_nothing_until_it_can(project):
    project.poll()
    project.applications.broken = "SyntaxError"
    project.change(1000)
    assert project.poll(3) == []
    project.applications.broken = ""
    project.change(2000)
    assert project.poll() == ["w1", "w2"]


def test_each_worker_is_watched_in_the_directory_that_its_release_gives_it(project):
    new = WorkerSpec(celery_app="shop", workdir="/srv/43")
    app = project.records.app("shop")
    project.records.apply([deploy(new, app=app, state=ReleaseState.FIRST, first="w2")])
    project.poll()
    assert project.applications.asked == {None, "/srv/43"}
