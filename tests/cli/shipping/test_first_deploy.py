"""The steps of ``cyme deploy --from``: its checks, its workers, its undoing and its schedules."""

import pytest

from cyme.branch import offline
from cyme.cli.exits import Exit
from cyme.cli.shipping import periodic, workers
from cyme.client import App, Apps, Client, Instance, Instances, Queues, Release, Schedules
from cyme.client.errors import InvalidRequest, NotFound
from cyme.client.releases import Releases
from cyme.client.replies.apps import TakenOverInfo
from cyme.client.replies.health import DiagnosisInfo
from cyme.client.replies.releases import ApplicationInfo, BundleInfo, DeployPlanInfo
from cyme.client.sections import Written
from tests.cli.dev.projects import write
from tests.cli.replies import instance, model
from tests.cli.shipping.plans import WORKER
from tests.client.test_packing import git

pytestmark = pytest.mark.usefixtures("still_branch")

DEPLOY = "deploy shop --from . --watch 0"
DONE = model(Release, app="shop", number=1, state="done", reason="so", ended_at="now")
NOT_LOADING = DeployPlanInfo({"failed_step": "load", "branch": "b1", "detail": "no such table"})


@pytest.fixture(autouse=True)
def created(answer, clock, monkeypatch, tmp_path):
    """The instances that are created for a new app, where each step succeeds."""
    write(tmp_path, {"shop.py": "app = Celery()\n"})
    monkeypatch.setattr(workers, "time", clock)
    answer(Apps, "get", NotFound("There is no such app."), model(App, name="shop"))
    answer(Apps, "write", None)
    answer(Apps, "delete", None)
    answer(Releases, "upload", None)
    answer(Releases, "make_bundle", BundleInfo({"bundle": "0" * 16}))
    answer(Releases, "plan", DeployPlanInfo({"start_timeout": 35}))
    answer(Releases, "add_with", DONE)
    answer(Releases, "get", DONE)
    answer(Releases, "all", [DONE])
    answer(App, "application", ApplicationInfo({"queues": [{"name": "mails"}]}))
    answer(Instances, "all", [])
    answer(Instances, "get", instance("shop-1", restarts=0))
    answer(Instance, "log", "ImportError\n")
    answer(Client, "why", DiagnosisInfo({}))
    answer(Schedules, "take_over", [])
    return answer(Instances, "write", Written(instance("shop-1").info, existed=False))


def entries(**done):
    return [TakenOverInfo({"entry": name, "done": it, "why": "odd"}) for name, it in done.items()]


def test_a_worker_for_all_queues_gets_those_of_the_application(cli, answer, created):
    declared = answer(Queues, "add", None)
    cli(DEPLOY)
    assert (created[0]["parameters"], declared) == ({"queues": ["mails"]}, [])


def test_a_bad_name_is_refused_before_the_branch_is_asked(cli, answer):
    asked = answer(Apps, "get", NotFound("There is no such app."))
    assert "is not a name" in cli("deploy 'my shop' --from .", code=Exit.USAGE).err
    assert asked == []


def test_an_app_that_would_take_the_tasks_of_another_gets_no_release(cli, answer):
    answer(Releases, "plan", DeployPlanInfo({"shared": [{"app": "blog", "queues": ["mails"]}]}))
    started = answer(Releases, "add_with", DONE)
    assert "shop would take the tasks of blog." in cli(DEPLOY, code=Exit.CONFLICT).err
    assert started == []


def test_a_project_whose_database_would_stay_behind_gets_no_release(cli, answer, tmp_path):
    places = {"DATABASES['default']": "db.sqlite3", "MEDIA_ROOT": "media"}
    answer(Releases, "plan", DeployPlanInfo({"start_timeout": 35, "shipped_data": places}))
    started = answer(Releases, "add_with", DONE)
    write(tmp_path, {"db.sqlite3": "orders", "media/logo.png": "it is shipped"})
    assert "would not use this project's db.sqlite3. " in cli(DEPLOY, code=Exit.FAILED).err
    assert started == []
    (tmp_path / "db.sqlite3").unlink()
    assert "inside the shipped" not in cli(f"{DEPLOY} --dry-run").err


@pytest.mark.processes
def test_untracked_files_are_named_and_reach_no_branch_without_consent(cli, answer, tmp_path):
    git(tmp_path, "init")
    git(tmp_path, "add", ".")
    write(tmp_path, {"dump.sql": "rows"})
    uploads = answer(Releases, "upload", None)
    assert "Git does not track 1 file:\n  dump.sql\n" in cli(DEPLOY, code=Exit.REFUSED).err
    assert "The deploy would stop: Untracked" in cli(f"{DEPLOY} --dry-run").err
    with pytest.raises(InvalidRequest, match=r"does not track dump\.sql"):
        Client("http://127.0.0.1:1").apps.of("shop").releases.ship(tmp_path, include=())
    assert uploads == []
    assert "  dump.sql\n" in cli(f"{DEPLOY} --yes").err
    assert len(uploads) == 1


def test_code_that_does_not_load_after_its_command_either_gets_no_worker(cli, answer, created):
    answer(Releases, "plan", NOT_LOADING)
    error = cli(f"{DEPLOY} --before migrate", code=Exit.FAILED).err.splitlines()[-1]
    assert error == "cyme: The application does not load on branch b1: no such table."
    assert created == []


def test_a_failure_that_names_the_interpreter_gets_no_second_advice(cli, answer):
    failed = BundleInfo({"branch": "b1", "detail": "Name one with python=PATH.", "log": "no uv"})
    answer(Releases, "make_bundle", failed)
    assert cli(DEPLOY, code=Exit.FAILED).err.endswith("b1: Name one with python=PATH.\n")


@pytest.mark.parametrize(
    ("row", "fault"),
    [
        ({"state": "backoff", "restarts": 1, "reason": "it ended"}, "keeps ending: it ended."),
        ({"state": "starting", "restarts": 0}, "has not answered for 3"),
    ],
)
def test_a_first_worker_that_fails_shows_its_log_and_takes_the_app_away(cli, answer, row, fault):
    answer(Instances, "get", instance("shop-1", **row))
    printed = cli(DEPLOY, code=Exit.FAILED).err
    assert "  | ImportError\nThe app shop is deleted again.\n" in printed
    assert f"cyme: The worker shop-1 {fault}" in printed


def test_an_app_that_somebody_else_has_begun_to_use_stays(cli, answer):
    answer(Instances, "get", instance("shop-1", state="backoff", restarts=1))
    answer(Instances, "all", [instance("shop-1"), instance("theirs")])
    deleted = answer(Apps, "delete", None)
    assert "keeps ending" in cli(DEPLOY, code=Exit.FAILED).err
    assert deleted == []


def test_with_local_no_branch_is_asked_to_load_the_code(cli, answer):
    answer(offline, "open_directory", Client("http://127.0.0.1:1"))
    loads = answer(Releases, "plan", DeployPlanInfo({}))
    assert "The plan for shop:" in cli(f"--local {DEPLOY} --dry-run").err
    assert loads == []


@pytest.mark.parametrize(("option", "is_compared"), [("", True), ("--nowait", False)])
def test_a_later_deploy_compares_the_procfile_unless_it_does_not_wait(
    cli, answer, tmp_path, option, is_compared
):
    write(tmp_path, {"Procfile": f"w: {WORKER} -P solo"})
    answer(Apps, "get", model(App, name="shop", celery_app="shop", bundle="1" * 16))
    answer(Releases, "included", ())
    answer(Instances, "all", [instance("shop-1")])
    assert ("differ from Procfile" in cli(f"{DEPLOY} {option}").err) is is_compared


def test_a_take_over_counts_only_the_periodic_tasks_that_are_sent(cli, answer):
    taken = entries(sync="created", odd="refused", tick="stops", **{periodic.CLEANUP: "created"})
    answer(Schedules, "take_over", taken)
    assert "Cyme sends 1 periodic task.\n" in cli(f"{DEPLOY} --take-over", code=Exit.PARTLY).err


def test_without_a_periodic_task_to_send_nothing_is_offered(session, answer, capfd):
    answer(Schedules, "take_over", entries(odd="refused", tick="stops"))
    assert not periodic.offer(session, "shop")
    assert capfd.readouterr().err == "odd is not sent: odd\n"


@pytest.mark.parametrize("agrees", [True, False])
def test_the_user_decides_whether_periodic_tasks_are_sent(session, answer, terminal, agrees):
    answer(Schedules, "take_over", entries(sync="created"))
    terminal("y\n" if agrees else "n\n")
    assert periodic.offer(session, "shop") is agrees
