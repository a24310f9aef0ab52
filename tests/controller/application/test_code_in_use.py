"""Each app and instance gets the code and the directories that are its own."""

import psutil
import pytest

from cyme.controller.application import code_digest, released
from cyme.controller.application.first_targets import FirstTargets
from cyme.controller.application.last_good import LastGood, LastGoodCode
from cyme.controller.application.launch import launch_of
from cyme.controller.application.locations import (
    location_of_worker,
    named_directories,
    targets_of,
    targets_of_worker,
)
from cyme.controller.application.settings import Origin, SettingInUse, as_reported, settings_in_use
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import WorkerDefaults, consumed_queues, effective_spec
from cyme.errors import WorkerStartFailed
from cyme.models import releases
from cyme.models.application import Application
from cyme.models.records import DeployedCode, ReleaseKind, ReleaseState, Revision, WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from tests.controller.application.test_last_good import NEW, OLD, Branch
from tests.doubles import double
from tests.rules import records
from tests.rules.releases.samples import started


def source(spec):
    return source_of(spec, "/python")


def code(workdir):
    return WorkerSpec(celery_app="shop", workdir=workdir)


@pytest.fixture
def branch(tmp_path):
    return Branch(tmp_path / "last-good.json")


@pytest.fixture
def tracked():
    return LastGoodCode(source)


def test_other_files_do_not_use_up_the_room_of_a_digest(tmp_path, monkeypatch):
    monkeypatch.setattr(code_digest, "FILES_MAX", 1)
    (tmp_path / "logo.png").touch()
    (tmp_path / "tasks.py").touch()
    application = Application(packages=(("shop", str(tmp_path)),))
    assert list(code_digest.package_digests(application)) == ["shop"]


def test_only_links_whose_first_targets_still_exist_are_known(tmp_path):
    (tmp_path / "42").mkdir()
    (tmp_path / "current").symlink_to("42")
    app = records.app(workdir=f"{tmp_path}/current", python=f"{tmp_path}/bin/python")
    targets = FirstTargets()
    targets.note(app, app.created_at)
    assert targets.of(app) == {f"{tmp_path}/current": f"{tmp_path}/42"}
    (tmp_path / "42").rmdir()
    assert targets.of(app) == {}


def test_relative_and_missing_directories_have_no_target(tmp_path):
    spec = WorkerSpec(workdir=f"{tmp_path}/gone", env=(("PYTHONPATH", "src"),))
    assert named_directories(spec) == (f"{tmp_path}/gone",)
    assert targets_of(spec) == ()


def test_a_directory_that_a_spec_does_not_name_is_no_target_of_its_worker():
    assert targets_of_worker(WorkerSpec(), CodeLocation(workdir="/branch/w1")) == ()


def test_a_setting_is_shown_without_the_password_of_its_url():
    app = records.app(extra_config="worker_log_format=redis://:opensesame@cache/0")
    values = {each.name: each.value for each in settings_in_use(app, None, records.BROKER)}
    assert values["worker_log_format"] == "redis://:********@cache/0"


def test_a_worker_whose_pool_is_not_known_adds_no_pool():
    setting = SettingInUse(name="worker_pool", value=None, origin=Origin.DEFAULT)
    workers = [RunningWorker(node="a"), RunningWorker(node="b", pool="solo")]
    assert as_reported([setting], workers)[0].value == "solo"


def test_a_queue_that_nobody_declares_is_not_consumed():
    instance = replace(records.instance(), queues=("tasks", "deleted"))
    queues = consumed_queues(instance, [records.queue()], Application())
    assert [each.name for each in queues] == ["tasks"]


def test_earlier_code_in_use_does_not_get_the_link_of_the_wanted_code():
    assert released.as_named(code("/41"), code("/42"), code("/current")) == code("/41")


def test_the_code_that_a_release_holds_back_is_the_one_to_load(branch):
    running = releases.current(branch.app, None)
    branch.set_app(workdir="/new")
    revisions = releases.changed(running, branch.app)
    held = started(branch.app, revisions, ReleaseKind.CHANGE, state=ReleaseState.FAILED)
    branch.records.commit([held], 5)
    assert released.next_spec(branch.records, branch.records.instance("w1")).workdir == "/new"


def test_an_app_that_drops_its_application_has_no_last_good_code(tracked):
    tracked.want(("shop", ""), code("/old"), OLD)
    tracked.want(("shop", ""), WorkerSpec(), None)
    assert tracked.good == {}


def test_an_app_does_not_take_the_code_of_another_app(tracked):
    tracked.want(("bank", "w1"), code("/old"), OLD)
    tracked.want(("shop", ""), code("/old"), None)
    assert ("shop", "") not in tracked.good


def test_an_app_takes_the_code_of_the_instance_that_has_loaded_it(tracked):
    tracked.want(("shop", "w1"), code("/old"), OLD)
    tracked.want(("shop", "w2"), code("/new"), NEW)
    tracked.want(("shop", ""), code("/new"), None)
    assert tracked.good["shop", ""].application == NEW


def test_restored_code_answers_before_its_records_are_read(tracked):
    good = LastGood(spec=code("/old"), application=OLD)
    tracked.restore({("shop", ""): good})
    assert tracked.answering_for(source(code("/old"))) == good


def test_loading_the_same_code_again_does_not_rewrite_the_file(branch):
    branch.known.save()
    branch.path.unlink()
    branch.load("w1")
    branch.known.save()
    assert not branch.path.exists()


def test_code_without_a_bundle_is_taken_from_another_branch_as_it_is():
    good = LastGood(spec=code("/current"), application=replace(OLD, workdir="/42"))
    assert good.localized("/branch", "shop").application.workdir == "/42"


def test_an_app_without_an_application_is_neither_asked_for_nor_loaded(branch):
    attempts = branch.disk.attempts
    assert not branch.known.is_due(None, records.app("plain"))
    assert branch.known.check_for(WorkerSpec()) is None
    assert branch.disk.attempts == attempts


def test_other_branches_are_asked_for_code_that_loaded_here_long_ago(branch):
    branch.disk.releases["/new"] = NEW
    branch.set_app(workdir="/new")
    branch.load("w1")
    assert not branch.known.is_due(None, branch.app)
    branch.set_app(workdir="/old")
    assert branch.known.is_due(None, branch.app)


def deploy_done(branch, *deployed, restarted=None):
    after = Revision(spec=branch.app.spec, deployed=deployed, restarted=restarted)
    revisions = releases.current(branch.app, None), after
    done = started(branch.app, revisions, ReleaseKind.DEPLOY, state=ReleaseState.DONE)
    branch.records.commit([done], 5)


def test_code_in_its_deployed_directory_needs_no_digest(branch):
    deploy_done(branch, DeployedCode(("b1",), (("/old", "/old"),), "abc"))
    assert branch.known.load(source(code("/old"))) == OLD


def test_the_digest_of_another_instance_does_not_excuse_a_missing_directory(branch, tmp_path):
    (tmp_path / "shop.py").touch()
    application = replace(OLD, packages=(("shop", f"{tmp_path}/shop.py"),))
    branch.disk.releases["/old"] = application
    digest = code_digest.code_digest(code_digest.package_digests(application))
    gone = (("/old", f"{tmp_path}/gone"),)
    restarted = (DeployedCode(("w2",), gone, digest),)
    deploy_done(branch, DeployedCode(("b2",), gone, "abc"), restarted=restarted)
    with pytest.raises(WorkerStartFailed, match="lacks the deployed directory"):
        branch.load("w1")


@pytest.mark.parametrize("name", ["w1", ""])
def test_the_directory_of_another_instances_restart_is_other_code(branch, name):
    restarted = (DeployedCode(("w2",), (("/old", "/elsewhere"),)),)
    deploy_done(branch, DeployedCode(("b1",), (("/old", "/old"),)), restarted=restarted)
    instance = branch.records.instance(name)
    branch.known.hear(instance, branch.app, LastGood(spec=code("/elsewhere"), application=NEW))
    assert branch.known.is_behind(instance, branch.app)


def test_a_worker_that_has_not_recorded_its_location_runs_in_its_directory(monkeypatch):
    process = double(psutil.Process, **{"environ.return_value": {}, "cwd.return_value": "/srv/42"})
    monkeypatch.setattr(psutil, "Process", lambda _pid: process)
    assert location_of_worker(7) == CodeLocation(workdir="/srv/42")


def test_a_launch_without_a_broker_sets_no_variable_for_one():
    instance = records.instance()
    spec = effective_spec(instance, records.app(broker=None), None)
    application = Application(broker_url="redis://own")
    launch = launch_of(instance, spec, (), WorkerDefaults(branch="b1", python="/p"), application)
    assert "CELERY_BROKER_URL" not in launch.env


def test_what_another_branch_says_of_an_app_without_an_application_is_ignored(branch):
    plain = replace(branch.app, spec=WorkerSpec())
    branch.known.hear(None, plain, LastGood(spec=code("/new"), application=NEW))
    assert branch.known(None, branch.app) == OLD
    assert not branch.known.is_behind(None, branch.app)


def test_only_the_release_with_the_highest_number_counts(branch):
    for number in (10, 9):
        revisions = (Revision(spec=branch.app.spec, code=number),) * 2
        done = started(branch.app, revisions, ReleaseKind.DEPLOY, number, state=ReleaseState.DONE)
        branch.records.commit([done], 5)
    assert released.revision_of(branch.records, None, branch.app).code == 10
