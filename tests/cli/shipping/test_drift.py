"""The commands that make the instances of an app equal to the lines of its Procfile."""

import shlex

import pytest

from cyme.cli.shipping import drift
from cyme.client import App, Instances
from cyme.client.replies.releases import ApplicationInfo
from cyme.models.names import direct_queue
from tests.cli.replies import instance
from tests.cli.shipping.plans import SECRET, WORKER, draft_in

pytestmark = pytest.mark.usefixtures("still_branch")


@pytest.fixture
def commands(session, answer, capfd, tmp_path):
    """Return a function that compares some lines with some instances."""

    def commands(lines, *instances):
        procfile = "\n".join(f"w{number}: {line}" for number, line in enumerate(lines))
        answer(App, "application", ApplicationInfo({"consumed": ["celery"]}))
        answer(Instances, "all", instances)
        drift.report(session, "shop", draft_in(tmp_path, {"Procfile": procfile}))
        return [" ".join(shlex.split(it)[1:]) for it in capfd.readouterr().err.splitlines()[1:]]

    return commands


def test_the_stand_in_of_a_release_is_left_alone(commands):
    stand_in = instance("shop-1-trial", queues=[direct_queue("shop-1-trial")])
    printed = commands([f"{WORKER} -P solo"], instance("shop-1"), stand_in)
    assert printed == ["set instance shop-1 pool=solo"]


def test_an_instance_that_fits_one_line_is_not_changed_for_another(commands):
    printed = commands([f"{WORKER} -P solo", f"{WORKER} -P gevent"], instance("w", pool="gevent"))
    assert printed == ["create instance shop-1 -a shop pool=solo"]


def test_an_instance_is_changed_for_only_one_line(commands):
    printed = commands([f"{WORKER} -P solo", f"{WORKER} -P gevent"], instance("w"))
    assert printed == ["set instance w pool=solo", "create instance shop-1 -a shop pool=gevent"]


def test_only_an_instance_that_a_line_has_made_is_to_be_deleted(commands):
    others = [instance(name, queues=["mails"]) for name in ("shop-2", "by-hand")]
    assert commands([WORKER], instance("shop-1"), *others) == ["delete instance shop-2"]


def test_a_pool_that_the_scaler_has_raised_is_no_difference(commands):
    raised = instance("shop-1", max_concurrency=8, scaling={"concurrency": 8})
    assert commands([f"{WORKER} -c 2"], raised) == []


def test_the_commands_repeat_no_secret(commands):
    line = f"API_KEY=another NOTE={SECRET} {WORKER}"
    printed = commands([line], instance("shop-1", env={"TOKEN": SECRET}))
    assert printed == ["set instance shop-1 env.API_KEY=******** env.NOTE=********"]
