"""``cyme describe`` and ``cyme rank`` show what an object has, and no empty sections."""

import json

import pytest

from cyme.cli.exits import Exit
from cyme.client import App, Client, Instances
from cyme.client.errors import NotFound
from cyme.client.performance import Performance
from cyme.client.replies.health import ClusterVitalsInfo
from cyme.client.replies.performance import NamePerformanceInfo, RankingInfo
from cyme.client.replies.releases import ApplicationInfo
from cyme.client.replies.tasks import TaskDetailsInfo
from tests.cli.replies import instance

pytestmark = pytest.mark.usefixtures("still_branch")

NOTHING = NotFound("There is nothing at that path.")
FIGURES = {"name": "shop.pay", "runs": 0, "failed": 0, "retried": 0, "histograms": {}}


def words_of(ran):
    return [line.split() for line in ran.lines]


def test_a_rare_parameter_is_shown_only_if_it_is_set(cli, answer):
    broker = {"url": "redis://mq/0", "hostname": "mq"}
    answer(Instances, "get", instance("w1", worker_command="serve", bundle=None, broker=broker))
    lines = words_of(cli("describe instance w1"))
    assert ["worker", "command", "serve"] in lines
    assert ["broker", "redis://mq/0"] in lines
    assert not any("bundle" in line or "unset" in line for line in lines)


def test_a_queue_has_its_own_apps_consumers_and_only_the_advice_that_exists(cli, answer):
    consumers = [instance("w1", queues=["orders"]), instance("w2", app="blog", queues=["orders"])]
    queue = {"app": "shop", "name": "orders", "depth": 1}
    alert = {"kind": "queue-of-a-later-cyme", "app": "shop", "subject": "orders", "reason": "odd"}
    alert["holds"] = True
    answer(Instances, "all", consumers)
    answer(Client, "vitals", ClusterVitalsInfo({"queues": [queue], "alerts": [alert]}))
    lines = words_of(cli("describe queue orders"))
    assert ["trouble", "odd"] in lines
    assert [line[0] for line in lines[-3:]] == ["instances", "NAME", "w1"]


def test_an_app_is_described_where_its_application_cannot_be_read(cli, answer):
    answer(App, "application", NOTHING)
    titles = [line for line in cli("describe app shop").lines if not line.startswith(" ")]
    assert "instances" in titles
    assert not {"settings", "scaling"} & set(titles)


def test_an_application_without_doubts_has_no_section_for_them(cli, answer):
    answer(App, "application", ApplicationInfo({"error": ""}))
    assert "application" not in cli("describe app shop").lines


def test_a_change_of_an_app_succeeds_where_its_application_cannot_be_read(
    cli, answer, url, monkeypatch
):
    monkeypatch.setenv("CYME_TOKEN", "cyme_a_admin")
    answer(App, "application", NOTHING)
    assert cli("create app new celery_app=new").err == "The app new is created.\n"


@pytest.mark.parametrize("cause", [None, "retry"])
def test_attempts_are_listed_only_for_a_task_that_ran_again(cli, answer, cause):
    attempts = [{"number": 1, "state": "RETRY", "next_cause": cause}]
    answer(Client, "task", TaskDetailsInfo({"uuid": "t1", "attempts": attempts}))
    answer(Client, "workflow", NOTHING)
    assert ("attempts" in cli("describe task t1").lines) is bool(cause)


def test_the_figures_of_a_task_name_can_be_had_as_json(cli, answer):
    answer(Performance, "task", NamePerformanceInfo(FIGURES))
    assert json.loads(cli("describe task shop.pay -o json").out) == FIGURES


def test_a_task_name_is_described_without_empty_bars(cli, answer):
    bars = [{"low": low, "high": low + 1, "runs": runs} for low, runs in ((1, 2), (2, 0), (3, 4))]
    figures = {**FIGURES, "histograms": {"run_s": bars}, "other_apps": ["", "blog"]}
    answer(Performance, "task", NamePerformanceInfo(figures))
    *_, first, second, others = cli("describe task shop.pay").lines
    assert [first.split()[0], second.split()[0]] == ["1.00s", "3.00s"]
    assert others == "Other apps run this name too: blog. Choose one with -a."


def test_runs_of_an_unknown_app_are_no_other_app_to_choose(cli, answer):
    answer(Performance, "task", NamePerformanceInfo({**FIGURES, "other_apps": [""]}))
    assert "Other apps" not in cli("describe task shop.pay").out


def test_a_ranking_for_a_program_has_no_hints(cli, answer):
    answer(Performance, "ranking", RankingInfo({"count": 5, "names": [{"name": "pay"}]}))
    assert cli("rank -o json").err == ""


def test_a_consumer_is_described_by_the_name_that_a_list_prints(cli, answer):
    answer(Instances, "all", [instance("w1", queues=["mails", "orders"])])
    titles = [line for line in cli("describe consumer/orders").lines if line.startswith("consumer")]
    assert titles == ["consumer orders"]


def test_an_object_that_no_list_has_is_not_found(cli):
    assert "Found no alert 'nope'." in cli("describe alert nope", code=Exit.NOT_FOUND).err
