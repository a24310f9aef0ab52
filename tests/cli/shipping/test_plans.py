"""What a first deploy takes from the project, what its plan shows, and where it stops."""

import click
import pytest

from cyme.cli.exits import CommandFailed
from cyme.cli.root import root
from cyme.cli.shipping.plan import dependencies
from cyme.cli.shipping.separation import check_apart, masked_word, with_known_password
from cyme.client import App, Apps
from cyme.client.replies.releases import BundleInfo
from tests.cli.replies import model
from tests.cli.shipping.plans import SECRET, WORKER, draft_in, plan_of


@pytest.fixture
def shown(session, capfd):
    """Return a function that gives the text of a plan."""

    def shown(draft, **more):
        plan_of(draft, **more).show(session)
        return " ".join(capfd.readouterr().err.split())

    return shown


def test_the_app_gets_only_the_variables_that_lead_into_its_code(tmp_path):
    files = {"Procfile": f"w: DATA=$PWD/data COLOUR=red {WORKER}"}
    assert draft_in(tmp_path, files, needs_workers=False).changes["env"] == {"DATA": "/bundle/data"}


def test_a_parameter_that_the_app_has_wins_over_the_option_of_a_line(tmp_path):
    files = {"Procfile": f"w: {WORKER} -P threads -c 8"}
    (worker,) = draft_in(tmp_path, files, app={"pool": None, "max_concurrency": 2}).workers
    assert worker.parameters == {"pool": "threads"}


def test_the_plan_repeats_no_secret_of_the_app(shown, tmp_path):
    draft = draft_in(tmp_path, {}, given={"env": {"API_KEY": SECRET}})
    assert "before migrate ******** (from" in shown(draft, rollout={"before": f"migrate {SECRET}"})


def test_the_plan_says_what_it_does_not_know_yet(shown, tmp_path):
    loaded = {"settings": [{"name": "worker_pool", "value": "solo", "origin": "default"}]}
    plan = shown(draft_in(tmp_path, {}), loaded=loaded)
    assert "broker unknown until the application has loaded python" in plan


def test_the_cleanup_of_celery_is_no_periodic_task_of_the_application(shown, tmp_path):
    loaded = {"periodic_tasks": ["celery.backend_cleanup"]}
    assert "periodic none" in shown(draft_in(tmp_path, {}), loaded=loaded)


def test_an_app_that_keeps_its_workers_hears_nothing_about_first_ones(shown, tmp_path):
    draft = draft_in(tmp_path, {"Procfile": "release: ./migrate"}, needs_workers=False)
    plan = shown(draft, loaded={"queues": ["mails"]})
    assert plan.startswith("The plan for shop: application")
    assert "not used" not in plan


def test_an_env_file_that_is_read_is_not_named_as_unused(shown, tmp_path):
    draft = draft_in(tmp_path, {".env": "", ".env.prod": ""})
    assert "not used the file .env; --env-file" in shown(draft, env_files=[".env.prod"])


def test_the_dependencies_name_only_what_was_chosen():
    bundle = BundleInfo({"file": "uv.lock", "extras": ["pdf"]})
    assert list(dependencies(bundle)) == ["uv.lock with the extra pdf"]


def test_two_apps_on_the_default_queue_get_the_command_that_parts_them(session, capfd, tmp_path):
    loaded = {"shared": [{"app": "blog", "queues": ["celery"]}], "queues": ["celery"]}
    plan = plan_of(draft_in(tmp_path, {}), loaded=loaded)
    ctx = click.Context(root)
    ctx.meta["arguments"] = ["deploy", "shop", "--dry-run", "extra_config="]
    with ctx, pytest.raises(CommandFailed, match="take the tasks of blog"):
        check_apart(session, plan)
    assert "\n  cyme deploy shop extra_config=task_default_queue=shop\n" in capfd.readouterr().err


def test_the_password_of_a_url_is_masked_under_any_name():
    assert masked_word("env.DB=postgres://u:hush@db") == "env.DB=postgres://u:********@db"


@pytest.mark.usefixtures("still_branch")
def test_a_mask_becomes_the_password_of_an_app_on_the_same_server(session, answer):
    def app(host):
        return model(App, broker={"url": f"redis://:********@{host}/0", "password": f"of-{host}"})

    answer(Apps, "all", [app("other"), app("mq")])
    assert with_known_password(session, "redis://:********@mq/2") == "redis://:of-mq@mq/2"
