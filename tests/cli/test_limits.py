"""Limits through the command, the API and fleet files. No broker gives figures here."""

import io
import json

import gevent
import pytest

from cyme.cli.exits import Exit
from cyme.errors import BrokerUnavailable
from cyme.models.figures.vitals import QueueVitals
from cyme.models.limits import LimitUsage
from cyme.models.tasks import KeptDetails
from tests.doubles import stub
from tests.support.tasks import FakeFailedTasks
from tests.waiting import eventually

pytestmark = pytest.mark.usefixtures("url")


@pytest.fixture(autouse=True)
def shop(cli, url):
    cli("create app shop")


def numbers(cli, task="shop.call"):
    limit = json.loads(cli("get", "limit", task, "-a", "shop", "-o", "json").out)
    return [limit[name] for name in ("at_once", "rate", "per", "total")]


def test_a_limit_is_set_changed_in_part_and_deleted(cli):
    cli("limit shop.call -a shop --at-once 20 --rate 100/m --per tenant")
    ran = cli("limit shop.call -a shop --total 50 --rate none")
    assert "to 20 at a time for each tenant, and to 50 at a time in total" in ran.err
    assert numbers(cli) == [20, None, "tenant", 50]
    assert cli("get limits -o name").lines == ["limit/shop.call"]
    assert "The figures are not known" in cli("limit shop.call -a shop").out
    cli("delete limit shop.call -a shop")
    assert cli("get limits -o name").lines == []
    assert "cyme limit shop.call" in cli("delete limit shop.call -a shop", code=Exit.NOT_FOUND).err
    cli("limit shop.call -a shop --rate 5/s")
    assert numbers(cli) == [None, "5/s", None, None]


@pytest.mark.parametrize(
    "options", ["--at-once 0", "--at-once none", "--rate often", "--total 3", "--rate ''"]
)
def test_a_wrong_change_changes_nothing(cli, options):
    cli("limit shop.call -a shop --at-once 2")
    assert cli(f"limit shop.call -a shop {options}", code=None).code
    assert numbers(cli) == [2, None, None, None]


def test_the_name_of_a_task_need_not_be_a_name_of_cyme(cli):
    cli("limit", "shop tasks:größe", "-a", "shop", "--at-once", "1")
    assert numbers(cli, "shop tasks:größe")[0] == 1


def test_a_selector_deletes_no_limit(cli):
    cli("limit shop.call -a shop --at-once 2")
    cli("delete limits -a shop -l zone=a --yes", code=Exit.USAGE)
    assert numbers(cli)[0] == 2


def test_a_fleet_file_declares_limits(cli, tmp_path):
    cli("limit old -a shop --at-once 1")
    file = tmp_path / "fleet.toml"
    file.write_text("[apps.shop]\n")
    assert cli("diff -f fleet.toml --prune").out == ""
    file.write_text('[apps.shop.limits."shop.call"]\nat_once = 2\nrate = "9/min"\n')
    cli("apply -f fleet.toml --prune --yes")
    assert cli("get limits -o name").lines == ["limit/shop.call"]
    assert cli("diff -f fleet.toml --prune").out == ""
    assert file.read_text() in cli("export").out
    file.write_text('[apps.shop.limits."shop.call"]\nrate = "often"\n')
    assert "rate: must be a whole number" in cli("apply -f fleet.toml", code=None).err
    file.write_text("[apps.shop.limits.shop.call]\nat_once = 3\n")
    assert "in quotes" in cli("apply -f fleet.toml", code=None).err
    file.write_text('[apps.shop.limits."shop.call"]\nat_once = 3\n')
    cli("apply -f fleet.toml")
    assert numbers(cli) == [3, None, None, None]


def test_a_queue_is_not_empty_while_its_tasks_wait_for_a_limit(cli, branch):
    cli("create queue orders mails -a shop")
    branch.queue_monitor.depths.update(orders=0, mails=0)
    cli("limit shop.call -a shop --at-once 2")
    wait = "wait queue orders -a shop --wait-timeout 0.2"
    assert "an unknown number" in cli(wait, code=Exit.TIMED_OUT).err
    usage = LimitUsage(task="shop.call", waiting={"orders": 7})
    branch.service.limits.usage = lambda *_, **__: [usage]
    assert "still has 7 messages" in cli(wait, code=Exit.TIMED_OUT).err
    cli("wait queue mails -a shop")


@pytest.fixture
def seven_wait(cli, branch):
    cli("create queue orders mails -a shop")
    cli("limit shop.call -a shop --at-once 2")
    usage = LimitUsage(task="shop.call", waiting={"orders": 7})
    branch.service.limits.usage = lambda *_, **__: [usage]


@pytest.mark.usefixtures("seven_wait")
def test_status_and_queues_count_the_tasks_that_wait_for_a_limit(cli):
    assert "7 waiting for a limit" in cli("status", code=None).out
    rows = json.loads(cli("get queues -o json").out)["items"]
    assert {row["name"]: row["limited"] for row in rows} == {"mails": 0, "orders": 7}


@pytest.mark.usefixtures("seven_wait")
@pytest.mark.parametrize("depth", [0, 1])
def test_a_purge_counts_and_deletes_the_tasks_that_wait_for_a_limit(cli, branch, depth):
    branch.queue_monitor.depths.update(orders=depth, mails=0)
    stub(branch.service.purges, "purge_lines_here", return_value=7)
    assert f"{depth + 7} messages" in cli("purge orders -a shop", code=Exit.REFUSED).err
    assert json.loads(cli("purge orders -a shop --yes -o json").out) == {"purged": depth + 7}
    assert "limit" not in cli("purge mails -a shop").err


@pytest.mark.usefixtures("seven_wait")
def test_a_purge_that_leaves_tasks_in_lines_succeeds_only_in_part(cli, branch):
    branch.queue_monitor.depths.update(orders=1)
    stub(branch.service.purges, "purge_lines_here", side_effect=BrokerUnavailable("away"))
    ran = cli("purge orders -a shop --yes -o json", code=Exit.PARTLY)
    assert json.loads(ran.out) == {"purged": 1, "limited": 7}
    assert "has left 7 tasks" in ran.err


@pytest.mark.usefixtures("seven_wait")
@pytest.mark.parametrize("command", ["peek", "delete queue"])
def test_other_commands_for_a_queue_count_them_too(cli, command):
    assert "7 tasks of the queue orders wait for a limit" in cli(f"{command} orders -a shop").err


@pytest.mark.usefixtures("seven_wait")
def test_deleting_an_app_names_the_tasks_that_stay_at_the_broker(cli, tmp_path, monkeypatch):
    left = "7 tasks of the app shop wait for a limit, and stay at the broker."
    (tmp_path / "fleet.toml").write_text("[apps]\n")
    assert left in cli("apply -f fleet.toml --prune all --dry-run").err
    monkeypatch.setattr("cyme.cli.environment.may_ask", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    assert f"{left}\nDelete the app shop?" in cli("delete app shop", code=Exit.REFUSED).err
    assert left in cli("delete app shop --yes").err


def test_the_question_counts_the_copies_and_the_answer_says_if_they_are_left(
    cli, branch, tmp_path, monkeypatch
):
    broker = branch.service.find.broker_of(branch.service.find.app("shop"))
    kept = branch.tasks.failed[broker.url] = FakeFailedTasks("a", "b", "foreign")
    own = KeptDetails(worker=f"w1@{branch.service.parts.peers.here}", instance_app="shop")
    kept.described = {"a": own, "b": own}
    counted = "also deletes the kept copies of 2 failed tasks, which a retry needs."
    (tmp_path / "fleet.toml").write_text("[apps]\n")
    assert counted in cli("apply -f fleet.toml --prune all --dry-run").err
    monkeypatch.setattr("cyme.cli.environment.may_ask", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    assert f"{counted}\nDelete the app shop?" in cli("delete app shop", code=Exit.REFUSED).err
    cli("delete app shop --yes --nowait")
    eventually(lambda: [each.id for each in kept.kept] == ["foreign"])

    branch.tasks.failure = BrokerUnavailable("It is away.")
    for line in ("delete app shop --yes", "apply -f fleet.toml --prune all --yes"):
        cli("create app shop")
        assert "of the app shop may be left at the broker" in cli(line).err


def test_an_app_is_deleted_even_if_its_broker_gives_no_figures(cli):
    cli("limit shop.call -a shop --at-once 2")
    assert "may wait for a limit" in cli("delete app shop").err
    cli("create app shop")
    assert cli("delete app shop").err == "The app shop is deleted.\n"


@pytest.mark.usefixtures("seven_wait")
def test_top_counts_the_tasks_that_wait_for_a_limit(cli, branch):
    branch.queue_monitor.queue_vitals = (
        QueueVitals(app="shop", name="orders", broker="redis://b", depth=0),
    )
    lines = [line.split() for line in cli("top").lines]
    titles, row = (next(each for each in lines if each[:1] == [it]) for it in ("QUEUE", "orders"))
    assert row[titles.index("LIMITED")] == "7"


@pytest.mark.usefixtures("seven_wait")
@pytest.mark.parametrize("command", ["status", "get queues", "get queues -a shop"])
def test_an_overview_does_not_wait_long_for_the_figures_of_limits(
    cli, branch, monkeypatch, command
):
    monkeypatch.setattr("cyme.cli.reading.queues._LIMITS_S", 0.05)
    monkeypatch.setattr("cyme.watching.diagnosis.use_cases.DIAGNOSIS_TIMEOUT_S", 0.05)
    waited_s = []

    def silent_usage(*_, timeout_s):
        gevent.sleep(timeout_s)
        waited_s.append(timeout_s)
        return []

    branch.service.limits.usage = silent_usage
    cli(command, code=None)
    assert sum(waited_s) < 4


def pause_of(cli, task="shop.call"):
    rows = json.loads(cli("get limits -a shop -o json").out)["items"]
    return next(([it["is_paused"], it["paused_for"]] for it in rows if it["name"] == task), None)


def test_a_limit_and_a_pause_of_one_task_leave_each_other_alone(cli):
    cli("limit shop.call -a shop --at-once 2 --rate 9/m")
    assert "'cyme resume task shop.call -a shop'" in cli("pause task shop.call -a shop").err
    assert numbers(cli) == [2, "9/m", None, None]
    assert "was not paused. Did you mean 'shop.call'?" in cli("resume task shop.cal -a shop").err
    assert "within its limit" in cli("resume task shop.call -a shop").err
    assert (numbers(cli), pause_of(cli)) == ([2, "9/m", None, None], [False, []])

    cli("pause task/shop.call -a shop --only tenant=acme")
    cli("delete limit shop.call -a shop")
    assert pause_of(cli) == [False, ["tenant=acme"]]
    cli("limit shop.call -a shop --at-once 3")
    assert pause_of(cli) == [False, ["tenant=acme"]]


def test_a_fleet_file_neither_has_a_pause_nor_ends_one(cli, tmp_path):
    cli("pause task shop.call -a shop")
    assert "shop.call" not in cli("export").out
    (tmp_path / "fleet.toml").write_text('[apps.shop.limits."shop.other"]\nat_once = 2\n')
    cli("apply -f fleet.toml --prune --yes")
    assert pause_of(cli) == [True, []]
    cli("resume task shop.call -a shop")
    assert pause_of(cli) is None


def test_status_shows_a_pause_and_what_waits_behind_it(cli, branch):
    cli("pause task shop.call -a shop --only tenant=acme")
    usage = LimitUsage(task="shop.call", waiting={"orders": 7}, paused=5)
    branch.service.limits.usage = lambda *_, **__: [usage]
    out = cli("status", code=None).out
    assert "shop.call of shop is paused for tenant=acme, with 5 waiting" in out
    assert "2 waiting for a limit" in out


def test_a_queue_or_an_app_named_task_is_paused_as_before(cli, branch):
    cli("create app task")
    cli("create queue task -a shop")
    cli("create queue orders -a task")
    for line, app, queue in (
        ("task -a shop", "shop", "task"),
        ("shop task", "shop", "task"),
        ("task orders", "task", "orders"),
    ):
        cli(f"pause {line}")
        assert list(branch.records.app(app).paused_queues) == [queue]
        cli(f"resume {line}")
        assert not branch.records.app(app).paused_queues
    assert cli("get limits -o name").lines == []


@pytest.mark.parametrize("line", ["task shop.call --only acme", "orders --only tenant=acme"])
def test_a_wrong_pause_pauses_nothing(cli, branch, line):
    cli("create queue orders -a shop")
    assert "tenant=acme" in cli(f"pause {line} -a shop", code=Exit.USAGE).err
    assert pause_of(cli) is None
    assert not branch.records.app("shop").paused_queues
