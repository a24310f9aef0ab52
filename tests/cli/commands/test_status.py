"""What ``cyme status`` counts as a problem, and the exit code of ``cyme review``."""

import json

import pytest

from cyme.cli.exits import Exit
from cyme.client import Branch, Client, Instances, Limit
from cyme.client.errors import NotSupported
from cyme.client.replies.health import ClusterVitalsInfo, DiagnosisInfo, ReviewInfo
from tests.cli.replies import instance, model

pytestmark = pytest.mark.usefixtures("still_branch")


@pytest.fixture
def status(cli, answer):
    """Return a function that gives the status of a cluster with some findings."""

    def status(*findings, options=""):
        answer(Client, "why", DiagnosisInfo({"as_of": "now", "findings": list(findings)}))
        return json.loads(cli(f"status -o json {options}", code=None).out)

    return status


def test_an_alert_that_no_longer_holds_is_left_out(status, answer):
    alerts = [{"kind": "queue-deep", "subject": name, "holds": name == "a"} for name in "ab"]
    answer(Client, "vitals", ClusterVitalsInfo({"alerts": alerts}))
    assert [each["subject"] for each in status()["alerts"]] == ["a"]


def test_a_branch_that_is_gone_is_a_note_unless_a_finding_blames_it(status, answer):
    gone = [model(Branch, id=name, state="failed", gone=True) for name in ("old", "blamed")]
    answer(Client, "all_branches", [model(Branch, id="branch1", state="alive"), *gone])
    shown = status({"cause": "branch-failed", "remedy": {"branch": "blamed"}}, {"cause": "other"})
    assert shown["gone"] == {"old": "failed"}
    assert [each["id"] for each in shown["not_well"]["branches"]] == ["blamed"]


def test_a_busy_instance_is_not_listed_with_those_that_do_not_run(status):
    down = {"cause": "instance-not-running", "instances": ["w1"]}
    busy = {"cause": "slots-busy", "instances": ["w2"]}
    assert [each["name"] for each in status(down, busy)["not_well"]["instances"]] == ["w1"]


def test_only_the_paused_tasks_of_the_app_are_listed(status, answer):
    limits = [
        model(Limit, name="pay", app="shop", is_paused=True),
        model(Limit, name="mail", app="shop", at_once=2),
        model(Limit, name="post", app="blog", is_paused=True),
    ]
    answer(Client, "all_limits", limits)
    assert [each["name"] for each in status(options="-a shop")["paused_tasks"]] == ["pay"]


def test_without_a_diagnosis_the_state_of_an_instance_decides(cli, answer):
    instances = [
        instance("runs"),
        instance("is-off", state="stopped", is_enabled=False),
        instance("should-run", state="stopped"),
        instance("begins", state="starting", restarts=0),
        instance("begins-again", state="starting", restarts=3),
        instance("hangs", state="unresponsive"),
    ]
    answer(Instances, "all", instances)
    answer(Client, "why", NotSupported("The branch does not run."))
    not_well = json.loads(cli("status -o json", code=Exit.FAILED).out)["not_well"]["instances"]
    assert [each["name"] for each in not_well] == ["should-run", "begins-again", "hangs"]


def test_an_open_item_fails_a_review_only_on_request(cli, answer):
    answer(Client, "review", ReviewInfo({"open": [{"check": "early-ack"}]}))
    assert cli("review -o json").out == cli("review -o json --fail", code=Exit.FAILED).out
