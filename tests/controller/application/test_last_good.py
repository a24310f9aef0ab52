"""The last code that loaded stays in use until other code has loaded."""

import os

import gevent
import pytest

from cyme.controller.application import code_monitor
from cyme.controller.application.code_monitor import CodeMonitor
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.last_good import LastGood
from cyme.controller.application.last_good_file import LastGoodFile
from cyme.controller.application.logins import LoginMonitor
from cyme.errors import WorkerStartFailed
from cyme.models import releases
from cyme.models.application import Application
from cyme.models.records import App, Broker, Instance, ReleaseKind, ReleaseState, Stamp, WorkerSpec
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import replace
from tests.rules.releases.samples import deploy, started
from tests.support.clock import FakeClock
from tests.support.store import MemoryStore

OLD, NEW = (Application(broker_url=f"redis://{name}", consumed=(name,)) for name in ("old", "new"))


class Disk:
    """Releases by their directories; one that is not there does not load."""

    def __init__(self):
        self.releases, self.loaded, self.attempts = {"/old": OLD}, {}, 0
        self.doubted = []

    def known(self, source):
        return self.loaded.get(source)

    def check(self, source):
        self.attempts += 1
        if source.workdir not in self.releases:
            raise WorkerStartFailed(f"ImportError in {source.workdir}")
        return self.releases[source.workdir]

    def load(self, source):
        self.loaded[source] = self.check(source)
        return self.loaded[source]

    def doubt_login(self, url):
        self.doubted.append(url)


class Branch:
    """The branch b1, which runs the instance w1 of the app shop from /old."""

    def __init__(self, path):
        self.clock, self.store, self.disk, self.path = FakeClock(), MemoryStore(), Disk(), path
        self.start()
        self.set_app(workdir="/old")
        self.set_instance("w1")
        self.load("w1")

    def start(self):
        self.records = RecordStore(self.store, self.clock, "b1")
        self.records.load()
        file = LastGoodFile(self.path)
        self.known = KnownApplications(self.disk, "/python", self.clock, self.records, file)
        self.known.follow_records()

    @property
    def app(self):
        return self.records.app("shop")

    def set_app(self, **spec):
        explicit = WorkerSpec(celery_app="shop", **spec)
        self.records.commit([App(name="shop", spec=explicit, stamp=self.records.next_stamp())], 5)

    def set_instance(self, name, *, owner="b1", deleted=False, **spec):
        before = self.records.instance_or_tombstone(name)
        record = Instance(
            name=name,
            app="shop",
            home=owner,
            owner=owner,
            spec=WorkerSpec(**spec),
            stamp=Stamp(0, 0, "") if before is None else self.records.next_stamp(),
            generation=1 if before is None else before.generation + 1,
            deleted=deleted,
        )
        self.records.commit([record], 5)

    def load(self, name):
        self.known.load_for(self.records.instance(name).spec.over(self.app.spec))

    def fail(self, name):
        with pytest.raises(WorkerStartFailed):
            self.load(name)

    def workdir(self, name):
        return self.known.spec_in_use(self.records.instance(name), self.app).workdir


@pytest.fixture
def branch(tmp_path):
    return Branch(tmp_path / "last-good.json")


def test_the_last_good_code_is_in_use_until_the_new_code_has_loaded(branch):
    branch.set_app(workdir="/new", pool="threads")
    assert (branch.workdir("w1"), branch.known(None, branch.app)) == ("/old", OLD)
    assert branch.known.spec_in_use(None, branch.app).pool == "threads"
    branch.fail("w1")
    branch.set_app(workdir="/newer")
    assert (branch.workdir("w1"), branch.known.failures()) == ("/old", [])
    branch.disk.releases["/newer"] = NEW
    branch.load("w1")
    assert (branch.workdir("w1"), branch.known(None, branch.app)) == ("/newer", NEW)


def test_an_instance_keeps_its_answers_while_a_release_holds_back_broken_code(branch):
    branch.set_instance("w2", env=(("ROLE", "mail"),))
    branch.load("w2")
    running = releases.current(branch.app, None)
    branch.set_app(workdir="/new")
    revisions = releases.changed(running, branch.app)
    blocked = started(branch.app, revisions, ReleaseKind.CHANGE, state=ReleaseState.FAILED)
    branch.records.merge([blocked], 5)
    named = branch.records.instance("w2"), branch.app
    assert branch.known(*named) == OLD
    branch.set_instance("w2", deleted=True)
    assert branch.known(*named) is None


def test_a_link_that_a_release_avoids_has_the_answers_of_the_earlier_directory(branch, tmp_path):
    old, new, link = (tmp_path.resolve() / name for name in ("old", "new", "current"))
    old.mkdir(), new.mkdir(), link.symlink_to(new)
    branch.set_app(workdir=str(link))
    moved = releases.CodeLocations(links=((str(new), str(old)),))
    rejected = deploy(branch.app.spec, moved, app=branch.app, state=ReleaseState.FAILED)
    branch.records.merge([rejected], 5)
    branch.disk.releases[str(old)] = NEW
    branch.known.load_for(replace(branch.app.spec, workdir=str(old)))
    assert branch.known(None, branch.app) == NEW


def test_code_that_loaded_long_ago_has_to_load_again(branch):
    branch.disk.releases = {"/new": NEW}
    branch.set_app(workdir="/new")
    branch.load("w1")
    branch.set_app(workdir="/old")
    assert (branch.workdir("w1"), branch.known(None, branch.app)) == ("/new", NEW)


def test_a_failure_and_the_last_good_code_outlast_a_restart(branch):
    env, broker = (("KEY", "one"),), Broker("redis://:secret@told")
    branch.set_app(workdir="/old", env=env, broker=broker)
    branch.load("w1")
    branch.set_app(workdir="/new")
    branch.fail("w1")
    (failure,) = branch.known.failures()
    branch.known.save()
    branch.clock.advance(3600)
    branch.disk.loaded.clear()
    branch.start()
    branch.fail("w1")
    assert branch.known.failures() == [failure]
    assert (failure.instances, failure.workdir, failure.has_fallback) == (("w1",), "/new", True)
    in_use = branch.known.spec_in_use(None, branch.app)
    assert (in_use.env, in_use.broker, branch.known.of_spec(in_use)) == (env, broker, OLD)
    assert branch.path.stat().st_mode & 0o077 == 0


def test_a_damaged_file_is_ignored(branch):
    branch.path.write_text('{"good": [[')
    branch.start()
    assert branch.known(None, branch.app) == OLD


def test_only_a_new_instance_with_the_code_of_its_app_inherits_the_last_good_code(branch):
    branch.set_app(workdir="/new")
    branch.set_instance("plain")
    branch.set_instance("own", workdir="/own")
    assert [branch.workdir(name) for name in ("plain", "own")] == ["/old", "/own"]
    branch.set_instance("w1", deleted=True)
    branch.set_instance("w1", workdir="/own")
    assert branch.workdir("w1") == "/own"


def test_code_that_loads_elsewhere_is_good_for_the_instances_of_other_branches_alone(branch):
    branch.set_instance("far", owner="b2")
    branch.set_app(workdir="/new")
    branch.known.hear(None, branch.app, LastGood(spec=branch.app.spec, application=NEW))
    assert [branch.workdir(name) for name in ("far", "w1")] == ["/new", "/old"]


def test_the_watch_reports_code_that_breaks_in_place_and_leaves_the_answers_alone(branch, tmp_path):
    file, journal, events = tmp_path / "shop.py", Journal(branch.clock, "b1"), []
    journal.subscribe(events.append)
    watch = CodeMonitor(branch.known, journal, branch.clock)

    def write(moment, application):
        file.touch()
        os.utime(file, ns=(moment, moment))
        files = ((str(file), moment),)
        branch.disk.releases = {"/old": replace(application, files=files)} if application else {}

    def look(times):
        for _ in range(times):
            branch.clock.advance(code_monitor.COMPARE_PERIOD_S)
            watch.poll()
            gevent.sleep(0)
        return [each.kind for each in events]

    write(1, OLD)
    branch.load("w1")
    attempts = branch.disk.attempts
    assert (look(5), branch.disk.attempts) == ([], attempts)
    write(2, None)
    assert look(3) == ["app.code-broken"]
    assert "no worker can start with this code: ImportError" in events[0].reason
    assert look(6) == ["app.code-broken"]
    write(2, NEW)  # as when a missing file is added, which changes none that is watched
    assert look(5) == ["app.code-broken", "app.code-mended"]
    assert branch.known(None, branch.app) == OLD


def refuse(branch, watch, seconds):
    """Let time pass in which the broker refuses the login of the old code."""
    for _ in range(seconds):
        watch.poll()
        gevent.sleep(0)
        branch.clock.advance(1)


def test_a_refused_login_loads_the_application_at_a_bounded_rate_until_it_has_another(branch):
    watch = LoginMonitor(branch.known, lambda: [OLD.broker_url], branch.clock)
    branch.disk.releases["/old"] = replace(OLD, consumed=("not-deployed",))
    attempts = branch.disk.attempts
    refuse(branch, watch, 300)
    assert (branch.disk.attempts - attempts, branch.known(None, branch.app)) == (8, OLD)
    del branch.disk.releases["/old"]
    refuse(branch, watch, 60)
    branch.disk.releases["/old"] = NEW
    refuse(branch, watch, 60)
    assert (branch.known(None, branch.app), branch.known.failures()) == (NEW, ())
    attempts = branch.disk.attempts
    refuse(branch, watch, 120)
    assert branch.disk.attempts == attempts


@pytest.mark.parametrize(
    ("url", "is_doubted"),
    [("redis://:secret@a", True), ("redis://a", False), ("amqp://guest:guest@a//", False)],
)
def test_a_restart_reads_only_a_password_of_the_application_again(branch, url, is_doubted):
    branch.disk.releases["/old"] = Application(broker_url=url)
    branch.load("w1")
    branch.known.doubt_password_of(branch.app.spec)
    assert branch.disk.doubted == [url] * is_doubted


@pytest.mark.parametrize(("url", "is_doubted"), [("redis://:secret@r", True), ("django-db", False)])
def test_a_restart_reads_the_password_of_the_result_backend_again(branch, url, is_doubted):
    branch.disk.releases["/old"] = Application(result_backend=url)
    branch.load("w1")
    branch.known.doubt_password_of(branch.app.spec)
    assert branch.disk.doubted == [None] * is_doubted


def test_a_branch_without_the_code_asks_again_after_a_refused_login(branch):
    branch.set_instance("w1", deleted=True)
    branch.set_app(workdir="/far")
    branch.known.hear(None, branch.app, LastGood(spec=branch.app.spec, application=NEW))
    attempts = branch.disk.attempts
    assert not branch.known.is_due(None, branch.app)
    refuse(branch, LoginMonitor(branch.known, lambda: [NEW.broker_url], branch.clock), 1)
    assert branch.known.is_due(None, branch.app)
    assert branch.disk.attempts == attempts
