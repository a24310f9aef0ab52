"""Tasks are sent, run again and cancelled; the command does it through the client."""

import io
import json
from datetime import UTC, datetime

import pytest

from cyme.base.text.arguments import Unmasked
from cyme.cli.exits import Exit
from cyme.client import Client
from cyme.models.open_tasks import Holdings, OpenTask
from cyme.models.task_events import TaskEvent, TaskEventKind
from tests.api.branch import ADMIN, VIEWER
from tests.client.cluster import transport
from tests.support import WALL_S
from tests.support.tasks import FakeFailedTasks


@pytest.fixture
def failed(branch, url):
    """Keep the messages of two tasks that failed, of three that workers told of."""
    branch.client.put("/foo/instances/w1/?branch=branch1")
    branch.client.put("/foo/queues/orders/")
    kinds = TaskEventKind
    for uuid, kind in (("a", kinds.FAILED), ("b", kinds.FAILED), ("c", kinds.STARTED)):
        event = TaskEvent(kind, uuid, "w1@branch1", WALL_S, name="shop.add")
        branch.send_task_events("foo", event)
    broker = branch.service.find.app("foo").spec.broker
    kept = branch.tasks.failed[broker.url] = FakeFailedTasks("a", "b")
    return kept


def test_sends_a_task_with_arguments_as_they_are_meant(cli, branch, failed):
    ran = cli("send foo shop.add 4 four '[1]' NaN -k to=null --queue orders")
    (request,) = branch.tasks.requests
    assert ran.out.strip() == request.id
    assert json.loads(request.arguments) == [[4, "four", [1], "NaN"], {"to": None}]
    assert "is not an argument such as" in cli("send foo x -k to", code=2).err


def test_runs_failed_tasks_again(cli, failed, monkeypatch):
    monkeypatch.setenv("CYME_APP", "foo")
    assert "Which tasks?" in cli("retry", code=2).err, "the usual app chooses none"
    assert (
        "2 failed tasks match, 2 would be sent again." in cli("retry --name shop.add --dry-run").err
    )
    assert "Not done: 1." in cli("retry task/nope task/a", code=8).err
    assert failed.resent == ["a"]
    ran = cli("retry --all --rate 1000 --yes -o json")
    assert "1 failed task matches, 1 was sent again." in ran.err
    assert json.loads(ran.out)[0]["sent"] == 1
    assert failed.resent == ["a", "b"]
    cli("retry --stop")


def test_a_dry_run_stops_no_retry(cli, failed, monkeypatch):
    monkeypatch.delattr("cyme.client.task_methods.TaskMethods.stop_task_retries")
    cli("retry --all --rate 1000 --yes")
    assert json.loads(cli("retry --stop --dry-run -o json").out) == []


def test_a_retry_that_can_send_nothing_fails(cli, branch, failed):
    branch.tasks.failed[branch.service.find.app("foo").spec.broker.url] = FakeFailedTasks()
    assert "None of 2 failed tasks was sent again." in cli("retry --all --yes", code=1).err
    cli("retry --name shop.other --yes")


@pytest.mark.parametrize("command", ["retry", "cancel"])
def test_a_search_warns_if_arguments_are_not_recorded(cli, branch, failed, command):
    branch.service.telemetry.watched_apps.own = "foo"
    assert "show_arguments=true" in cli(f"{command} -a foo -q 4711 --arguments --dry-run").err
    assert "arguments" not in cli(f"{command} -a foo -q 4711 --no-arguments --dry-run").err


@pytest.mark.parametrize("command", ["retry", "cancel"])
@pytest.mark.parametrize(
    ("has_terminal", "options", "answer", "searches"),
    [
        (True, "", "y", True),
        (True, "", "n", False),
        (True, "--yes", "y", False),
        (False, "", "y", False),
    ],
)
def test_a_line_searches_no_arguments_unless_its_user_asks_for_that(
    cli, branch, failed, monkeypatch, command, has_terminal, options, answer, searches
):
    branch.service.telemetry.watched_apps.own = "foo"
    monkeypatch.setattr("cyme.cli.environment.may_ask", lambda: has_terminal)
    monkeypatch.setattr("sys.stdin", io.StringIO(f"{answer}\n"))
    said = cli(f"{command} -a foo -q 4711 --dry-run {options}").err
    assert ("show_arguments=true" in said) == searches
    assert ("add --arguments" in said) != ("too? [Y/n]" in said)


def test_a_number_matches_no_worker_although_no_arguments_are_recorded(cli, branch, failed):
    event = TaskEvent(TaskEventKind.FAILED, "d", "w-42@pod", WALL_S, name="shop.add")
    branch.send_task_events("foo", event)
    assert "1 failed task matches" in cli("retry -q w-42 --no-arguments --dry-run").err
    assert "0 failed tasks match" in cli("retry -q 42 --no-arguments --dry-run").err
    assert "0 failed tasks match" in cli("retry -q 42 --arguments --dry-run").err


def test_a_cancel_by_a_search_counts_the_tasks_whose_arguments_are_cut(cli, branch, failed):
    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    branch.browser.tasks = [
        OpenTask("d", "shop.add", "orders", unmasked=Unmasked("(['item', ...], ...)")),
        OpenTask("e", "shop.add", "orders", unmasked=Unmasked("('bob',)")),
        OpenTask("f", "shop.add", "orders", unmasked=Unmasked()),
    ]
    ran = cli("cancel -a foo -q ann --arguments --yes", code=Exit.PARTLY)
    assert "The arguments of 2 other tasks are cut or unknown" in ran.out + ran.err


@pytest.mark.parametrize("option", ["--arguments", "--deep"])
def test_a_cancel_lists_its_tasks_and_matches_by_key(cli, branch, failed, option):
    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    branch.browser.tasks = [
        OpenTask("d", "ship", "orders", unmasked=Unmasked("()", "{'order': 4711, 'jwt': 'x'}")),
        OpenTask("e", "ship", "orders", unmasked=Unmasked("()", "{'order': 1, 'amount': 4711}")),
    ]
    deep = cli(f"cancel -a foo -q order=4711 {option} --dry-run")
    assert deep.out.startswith("1 task")
    assert "d  ship  {'order': 4711, 'jwt': '********'}\n" in deep.err
    assert "needs -q" in cli("cancel -a foo --deep", code=2).err


def test_a_retry_lists_its_tasks_and_a_search_names_those_that_are_cut(cli, branch, failed):
    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    for uuid, args in (("a", "([[[4711]]],)"), ("b", "([[[...]]],)")):
        event = TaskEvent(
            TaskEventKind.RECEIVED, uuid, "w1@branch1", WALL_S - 1, "shop.add", args=args
        )
        branch.send_task_events("foo", event)
    for option in ("--arguments", "--deep"):
        assert "a  shop.add  ([[[4711]]],)\n" in cli(f"retry -q 4711 {option} --dry-run").err
    assert "The arguments of 1 task are cut" in cli("get tasks -q 4711").err
    listed = branch.closed.get("/cluster/tasks/retry/", headers=VIEWER)
    assert len(listed.json) == 2
    assert "[[[" not in listed.text


def test_a_list_searches_the_waiting_tasks(cli, branch, failed):
    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    branch.browser.tasks = [
        OpenTask("d", "ship", "orders", unmasked=Unmasked("()", "{'order': 4711, 'jwt': 'x'}")),
        OpenTask("e", "ship", "orders", unmasked=Unmasked("()", "{'order': 47110}")),
    ]
    _, row = cli("get tasks --waiting -q 4711").out.splitlines()
    assert (row.split()[:3], "********" in row) == (["d", "ship", "orders"], True)
    assert "lacks 1 more waiting task" in cli("get tasks --waiting --limit 1").err
    assert "takes only" in cli("get tasks --waiting --since 1h", code=2).err
    assert branch.closed.get("/cluster/tasks/waiting/", headers=VIEWER).status_code == 403
    branch.browser.must_take = True
    assert "Not read: 2 messages" in cli("get tasks --waiting -o csv", code=Exit.PARTLY).err
    assert len(cli("get tasks --waiting --redeliver -o jsonl").out.splitlines()) == 2


def test_a_search_reads_the_queues_of_a_watch_that_have_no_worker(cli, branch, failed):
    branch.service.telemetry.watched_apps.own = "foo"
    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    branch.browser.tasks = [OpenTask("d", "mail", "mails", unmasked=Unmasked("(5003,)", "{}"))]
    for command in ("get tasks --waiting -q 5003", "cancel -q 5003 --arguments --dry-run"):
        assert "covers only these queues" in cli(command).err
    assert "(5003,)" in cli("get tasks --waiting -q 5003 --queue mails").out
    branch.service.find.note_strays({"mails": ("foo",)})
    assert "(5003,)" in cli("get tasks --waiting -q 5003").out
    assert "1 task is cancelled" in cli("cancel -a foo -q 5003 --arguments --yes").out


def test_a_retry_names_what_its_search_cannot_read(cli, branch, failed):
    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    event = TaskEvent(TaskEventKind.RECEIVED, "d", "w1@branch1", WALL_S, "ship", args="([1, ...],)")
    branch.send_task_events("foo", event)
    branch.clock.advance(600)
    said = cli("retry -q 6111 --arguments --dry-run").err
    assert "may be missing: the history is turned off" in said
    assert "reads them only in part: ship" in said
    reply = branch.closed.post("/cluster/tasks/retry/?dry_run=true", headers=ADMIN)
    assert reply.headers["Cyme-Missing-Periods"].endswith(";turned-off")


def test_cancels_tasks(cli, branch, failed):
    branch.browser.tasks = [OpenTask("d", "shop.add", "orders")]
    assert cli("cancel -a foo --dry-run").out == (
        "1 task would be cancelled. 1 more task has started and keeps running; --terminate "
        "ends running tasks.\n"
    )
    assert "but not both" in cli("cancel c --name x", code=2).err
    assert "Leave it out" in cli("cancel c --dry-run", code=2).err
    assert json.loads(cli("cancel --all -o json").out)["count"] == 1
    warning = cli("cancel --all --terminate", code=8).err
    assert "Not ended: 1 task on w1@branch1. The worker does not answer. It may be stop" in warning
    assert "No task unknown was found" in cli("cancel unknown").err
    assert "has already ended" in cli("cancel a elsewhere --terminate", code=8).err


def test_a_purge_reports_how_many_tasks_workers_have_taken_already(cli, branch, failed):
    branch.supervisor.runs("w1", 7)
    branch.surveys.held["w1@branch1"] = Holdings(tasks=(OpenTask("d", "shop.add", "orders"),))
    for depth in (0, 5):
        branch.queue_monitor.depths["orders"] = depth
        assert "Workers have reserved 1 more" in cli("purge foo orders --yes").err


def test_the_client_sends_what_json_can_hold(branch, failed):
    tasks = Client(transport=transport(branch)).get("foo").tasks
    moment = datetime(2030, 1, 1, tzinfo=UTC)
    task = tasks.send("shop.add", [1], {"to": "x"}, queue="orders", eta=moment, expires=9.0)
    (request,) = branch.tasks.requests
    assert (request.id, request.eta) == (task.uuid, moment.timestamp())
    with pytest.raises(TypeError, match=r"cannot be sent: .*set"):
        tasks.send("shop.add", [{1}], queue="orders")
    assert tasks.all() == []
