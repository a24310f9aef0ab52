"""Lists and descriptions, in every form of output."""

import json
import re
import time
from datetime import UTC, datetime

import pytest
import yaml

from cyme.cli import environment
from cyme.cli.exits import Exit
from cyme.errors import Unavailable
from cyme.models.alerts import Alert
from cyme.models.application import Application, Declaration
from cyme.models.branches import BranchState
from cyme.models.catalogue import Cause, NamedAlert
from cyme.models.figures.vitals import QueueVitals
from cyme.models.task_events import TaskEvent, TaskEventKind, frames_of
from cyme.values import replace
from cyme.watching.diagnosis.facts.cluster import ClusterFactFinder
from tests.api.branch import ADMIN, BRANCH_ID
from tests.cli.conftest import put_in_state
from tests.launches import by_spec
from tests.support import WALL_S


@pytest.fixture(autouse=True)
def fleet(branch, url):
    def put(path):
        reply = branch.client.simulate_put(path)
        assert reply.status_code == 201, reply.text

    put("/shop/?max_concurrency=4")
    put("/blog/")
    put("/shop/queues/orders/?exchange_type=topic&routing_key=orders.%23")
    put("/shop/instances/w1/?queues=orders&labels=zone%3Da")
    put("/shop/instances/w2/?is_enabled=false")
    put("/blog/instances/w3/")
    branch.supervisor.runs("w1", 4711, 4712)


def items(text):
    return json.loads(text)["items"]


#: A command line, and what it prints, blanks as one; "..." stands for anything.
PRINTED = """
get instances | NAME APP STATE BRANCH QUEUES CONC RESTARTS AGE REASON \
    w1 shop running branch1 orders 1-4 0 ... it answers w2 ... w3 blog ...
get instances -o wide | ... POOL PID LABELS BROKER ... w1 ... 4711 zone=a ...
-a blog get i --no-headers | w3 ...
get inst -a blog -o name | instance/w3
-b '' -f '' get inst -a '' -o name | instance/w1 instance/w2 instance/w3
get i/w3 -o name | instance/w3
get instance w1 w2 -o name | instance/w1 instance/w2
get i -o name -l zone=a | instance/w1
get i -o name -l zone=b |
get i -o name --state running | instance/w1
get i -o name --branch branch1 | instance/w1 instance/w2 instance/w3
get i -o name --branch branch2 |
get i -o name --queue orders | instance/w1
get i -o name --sort -name | instance/w3 instance/w2 instance/w1
get i -o name --sort is_enabled | instance/w2 instance/w1 instance/w3
get instances -o 'jsonpath={.items[*].name}' | w1 w2 w3
get instance w1 -o 'jsonpath={.pids}' | [4711,4712]
get apps -o name | app/blog app/shop
get branches | ID STATE URL INSTANCES LOAD DRAINED ... branch1 alive ...
get consumers | INSTANCE QUEUE APP BRANCH STATE w1 orders shop branch1 running
get queue orders -o name | queue/orders
status instance/w1 -o 'jsonpath={.items[*].name}' | w1
-a app/blog get i -o name | instance/w3
autoscale instance/w1 | 1-4
version | cyme ... branch branch1 ...
version -o 'jsonpath={.branch.id}' | branch1
"""


@pytest.mark.parametrize("line", PRINTED.replace("\\\n", "").strip().split("\n"))
def test_prints(line, cli):
    words, _, printed = line.partition(" | " if " | " in line else " |")
    pattern = re.escape(" ".join(printed.split())).replace(r"\.\.\.", ".*")
    out = " ".join(cli(words).out.split())
    assert re.fullmatch(pattern, out), out


def test_lists_are_whole_in_json_and_yaml(cli):
    assert items(cli("get instances -o json").out)[0]["pids"] == [4711, 4712]
    assert yaml.safe_load(cli("get instances -o yaml").out)["items"][1]["name"] == "w2"
    assert items(cli("get instance w1 --state stopped -o json").out) == []
    for about_w1, count in (("consumers", 1), ("events", 1), ("alerts", 0)):
        assert len(items(cli("get", about_w1, "w1", "-o", "json").out)) == count
    ran = cli("get queues -a blog")
    assert (ran.out, ran.err) == ("", "There are no queues of the app blog.\n")
    assert cli("get consumers --queue mails").err == "There are no such consumers.\n"


def test_what_a_terminal_would_obey_stays_in_its_line_and_reaches_none(branch, cli, monkeypatch):
    branch.client.simulate_put("/shop/instances/w1/?branch=branch1")
    harm = "u\x1b[2J\ntask/other"
    event = TaskEvent(TaskEventKind.RECEIVED, harm, "w1@branch1", WALL_S)
    branch.send_task_events("shop", event)
    assert cli("get tasks -o name").lines == ["task/u\\x1b[2J\\ntask/other"]
    template = "jsonpath={.items[*].uuid}"
    assert cli("get", "tasks", "-o", template).out == f"{harm}\n"
    monkeypatch.setattr(environment, "is_terminal", lambda _: True)
    assert cli("get", "tasks", "-o", template).out == "u\\x1b[2J\ntask/other\n"


def test_more_tasks_are_listed_than_a_branch_reports_at_once(branch, cli):
    branch.client.simulate_put("/shop/instances/w1/?branch=branch1")
    received = [
        TaskEvent(TaskEventKind.RECEIVED, f"u{number}", "w1@branch1", WALL_S + number)
        for number in range(600)
    ]
    branch.send_task_events("shop", *received)
    newest_first = [f"task/u{number}" for number in reversed(range(600))]
    assert cli("get tasks --limit 10000 -o name").lines == newest_first
    assert cli("get tasks --limit 501 -o name").lines == newest_first[:501]


def test_tasks_are_chosen_by_name_and_time_and_shown_with_those_that_they_sent(branch, cli):
    branch.client.simulate_put("/shop/instances/w1/?branch=branch1")
    for uuid, at, more in (("u1", 1, {}), ("u2", 2, {"parent": "u1", "root": "u1"})):
        event = TaskEvent(TaskEventKind.RECEIVED, uuid, "w1@branch1", WALL_S + at, "add", **more)
        branch.send_task_events("shop", event)
    assert cli("get tasks --name add -o name").lines == ["task/u2", "task/u1"]
    moment = datetime.fromtimestamp(WALL_S + 2, UTC).isoformat()
    assert cli("get", "tasks", "--since", moment, "-o", "name").lines == ["task/u2"]
    assert cli("get", "tasks", "--until", moment, "-o", "name").lines == ["task/u1"]
    shown = cli("describe task u1").lines
    assert shown[-4] == "workflow: 0 of 2 done"
    assert [line.split()[:3] for line in shown[-2:]] == [
        ["add", "*", "RECEIVED"],
        ["|", "add", "RECEIVED"],
    ]
    for words in ("--state running", "u2"):
        assert "add STARTED 0 of 2 done" in " ".join(cli(f"get workflows {words}").lines[1].split())
    assert cli("get workflows --state failed -o name").lines == []
    branch.service.telemetry.watched_apps.own = "shop"
    assert "cyme set app shop show_arguments=true" in cli("get tasks -q 4711").err


def test_a_failure_is_described_with_the_traceback_of_its_example(branch, cli):
    branch.client.simulate_put("/shop/instances/w1/?branch=branch1")
    traceback = 'Traceback:\n  File "shop.py", line 3, in add\n    prices[name]\nKeyError: 1'
    details = {"exception": "KeyError(1)", "traceback": traceback}
    event = TaskEvent(TaskEventKind.FAILED, "u1", "w1@branch1", WALL_S + 1, "add", **details)
    branch.send_task_events("shop", event)
    branch.keep_traceback(frames_of(traceback))
    (failure,) = cli("get failures -o name").lines
    for name in (failure, "task/u1"):
        assert "prices[name]\n    KeyError(1)\n" in cli(f"describe {name}").out


def test_lost_tasks_stand_below_the_failures_and_a_script_asks_for_them(branch, cli):
    branch.client.simulate_put("/shop/instances/w1/?branch=branch1")
    event = TaskEvent(TaskEventKind.LOST, "u1", "w1@branch1", WALL_S + 1, "export")
    branch.send_task_events("shop", event)
    title, _headers, row = cli("get failures").lines[-3:]
    assert title == "Lost with their workers (--state lost)"
    assert "export" in row
    assert cli("get failures -o name").lines == []
    (failure,) = cli("get failures --state lost -o name").lines
    assert "LOST" in cli(f"describe {failure}").out


def test_a_queue_on_two_brokers_is_shown_as_the_fuller(cli, branch):
    branch.queue_monitor.queue_vitals = (
        QueueVitals(app="shop", name="orders", broker="amqp://h//", depth=7, consumers=2),
        QueueVitals(app="shop", name="orders", broker="redis://h/0", depth=0, consumers=1),
    )
    cells = cli("get queues").lines[1].split()
    assert cells == ["orders", "shop", "7", "7", "-", "2", "-", "0", "-"]
    assert {"topic", "orders.#"} <= set(cli("get queues -o wide").lines[1].split())


def test_describes_one_thing(cli, branch):
    branch.queue_monitor.queue_vitals = (
        QueueVitals(app="shop", name="orders", broker="amqp://h//", depth=7),
    )
    out = cli("describe instance w1").out
    assert out.startswith("instance w1\n")
    assert "\n  state            running\n" in out
    assert "\n  labels           zone=a\n" in out
    assert "instance.created" in out
    assert "ago)" in out
    assert cli("describe app shop blog").out.count("created at") == 2
    assert json.loads(cli("describe branch branch1 -o json").out)["id"] == "branch1"
    assert re.search(r"^  depth +7$", cli("describe queue orders").out, re.MULTILINE)


def test_a_queue_beyond_the_watched_ones_is_asked_for_by_itself(cli, branch):
    branch.queue_monitor.depths["orders"] = 7
    assert "ask for it by name with 'cyme get queue'" in cli("get queues -a shop").out
    assert cli("get queue orders").lines[1].split() == [
        "orders",
        "shop",
        "7",
        "7",
        "-",
        "-",
        "-",
        "0",
        "-",
    ]
    branch.queue_monitor.failure = Unavailable("it is away")
    assert "it is away" in cli("get queue orders").lines[1]


def test_describes_what_the_workers_of_an_app_run_with(cli, branch):
    mails = Declaration(name="mails", exchange="post", exchange_type="direct", routing_key="m")
    application = Application(
        celery="5.7.0",
        broker_url="redis://:s3cret@shop/3",
        queues=(mails, replace(mails, name="rest")),
        consumed=("mails",),
        tasks=("shop.add",),
    )
    branch.find_application.answer_with(
        by_spec(lambda spec: application if spec.celery_app else None)
    )
    branch.closed.simulate_put(
        "/blog/", json={"celery_app": "blog", "broker": "redis://b/1"}, headers=ADMIN
    )
    out = cli("describe app blog").out
    assert re.search(r"^  broker_url +redis://b/1 +told$", out, re.MULTILINE)
    assert re.search(r"^  worker_pool +prefork +default$", out, re.MULTILINE)
    assert re.search(r"^  mails +post +direct +m +yes$", out, re.MULTILINE)
    assert re.search(r"^  rest +post +direct +m +no$", out, re.MULTILINE)
    assert "\n  shop.add\n" in out
    assert "names redis://:********@shop/3" in out
    assert "names redis://:********@shop/3" in cli("set app blog pool=solo").err
    assert "names" not in cli("set app shop pool=threads").err


def test_describes_an_instance_that_does_not_run_with_what_to_do(cli, branch):
    put_in_state(branch, "w1", "disabled", "it failed five times")
    lines = cli("describe instance w1").lines
    assert lines[1].split() == ["state", "disabled"]
    assert lines[2].split(maxsplit=1) == ["reason", "it failed five times"]
    assert any("to do" in line and "then 'cyme start w1'" in line for line in lines[3:5])
    assert "'cyme describe instance NAME' shows" in cli("status", code=Exit.FAILED).err


def test_describes_what_instances_belong_to_with_the_instances(cli):
    def printed(*words):
        lines = cli("describe", *words).lines
        at = lines.index("instances")
        assert "STATE" in lines[at + 1]
        return [line.split()[0] for line in lines[at + 2 :]]

    assert printed("app", "shop") == ["w1", "w2"]
    assert printed("queue", "orders") == ["w1"]
    assert printed("branch", "branch1") == ["w1", "w2", "w3"]
    cli("delete consumer w1 orders")
    assert "instance" not in cli("describe queue orders").out


def test_what_a_lost_branch_knows_is_not_waited_for(cli, branch):
    branch.members.change("branch2", state=BranchState.FAILED)
    branch.give_away("w1")
    branch.journal.record("instance.not-claimed", "its worker lives", app="shop", instance="w1")
    begun = time.monotonic()
    assert "its worker lives" in cli("describe instance w1").out
    for words in (["logs", "w1"], ["restart", "w1"], ["instances.stats", "w1"]):
        assert "'branch2', which has failed" in cli(*words, code=6).err
    assert time.monotonic() - begun < 10, "a branch asks to wait 15 s for one that has failed"


def test_describes_what_is_not_well_with_what_to_do(cli, branch):
    branch.members.change("branch2", state=BranchState.FAILED, heard_s=12.5)
    out = cli("describe branch branch2").out
    assert "start it on its machine" in out
    assert "'cyme get instances --branch branch2'" in out
    assert re.search(r"^  heard +12.50s$", out, re.MULTILINE)
    branch.queue_monitor.queue_vitals = (
        QueueVitals(
            app="shop", name="orders", broker="amqp://h//", depth=7, oldest_s=75.0, in_rate=0.5
        ),
    )
    assert "to do" not in cli("describe queue orders").out
    for alert, hint in (
        (NamedAlert.QUEUE_UNCONSUMED, "'cyme why orders' shows how to give it a worker"),
        (Cause.QUEUE_DEEP, "'cyme why orders' shows why its tasks wait"),
    ):
        branch.alerts = (
            Alert(id="a1", kind=alert, subject="orders", app="shop", reason="so many", since=1.0),
        )
        branch.clock.advance(60.0)
        out = cli("describe queue orders").out
        assert hint in out
        assert "\n  trouble        so many\n" in out
        assert re.search(r"^  oldest +1m15s$", out, re.MULTILINE)
        assert re.search(r"^  in rate +0.50/s$", out, re.MULTILINE)
    assert "orders has a backlog: so many." in cli("status", code=Exit.FAILED).out


def test_status_reports_what_is_not_well(cli, branch):
    branch.supervisor.runs("w3")
    out = cli("status").out
    assert "1 pending, 2 running" in out
    assert out.splitlines()[-1].startswith("All is well. Checked ")
    put_in_state(branch, "w3", "disabled", "it failed five times")
    for words in ("status", "status w1 w3"):
        assert "it failed five times" in cli(words, code=Exit.FAILED).out
    assert json.loads(cli("status -o json", code=1).out)["ok"] is False
    assert cli("status -q", code=1).out == ""
    assert cli("status w1").code == 0


def test_status_reports_a_lost_broker_before_the_instances_that_are_unknown_for_it(cli, branch):
    put_in_state(branch, "w3", "unknown", "why")
    lost = Alert(id="a", kind=NamedAlert.BROKER_LOST, subject="mq", app=None, reason="", since=1.0)
    branch.alerts = (lost,)
    out = cli("status", code=Exit.FAILED).out
    assert out.index("broker-lost") < out.index("w3")


def test_status_and_why_give_one_verdict(cli, branch):
    def causes(code):
        printed = [json.loads(cli(f"{name} -o json", code=code).out) for name in ("status", "why")]
        assert printed[0]["findings"] == printed[1]["findings"]
        branch.clock.advance(3.0)
        return [each["cause"] for each in printed[0]["findings"]]

    branch.supervisor.runs("w3")
    assert causes(0) == []
    branch.queue_monitor.depths = {"orders": 3}
    cli("delete consumer w1 orders")
    assert causes(1) == ["no-consumer"]
    assert "consumes from orders" in cli("status", code=1).out
    branch.queue_monitor.depths = {}
    late = Alert(
        id="a", kind=Cause.SCHEDULE_LATE, subject="nightly", app="shop", reason="so", since=1.0
    )
    branch.alerts = (late,)
    branch.members.change("branch2", state=BranchState.FAILED)
    branch.clock.advance(3.0)
    assert causes(1) == ["branch-failed", "schedule-late"]
    branch.members.change("branch2", state=BranchState.LEFT)
    branch.alerts = (replace(late, holds=False),)
    assert causes(0) == []


def test_a_branch_that_is_looked_at_without_running_is_not_fenced(cli, branch):
    branch.members.fenced = True
    assert (
        "is fenced: it starts no workers until it has synchronized"
        in cli("status", code=Exit.FAILED).out
    )
    branch.members.change("branch1", state=BranchState.LEFT)
    assert json.loads(cli("status -o json", code=None).out)["fenced"] is False


def test_all_is_not_well_where_alerts_are_not_known(cli, branch, monkeypatch):
    assert "All is well." in cli("status").out

    def fail(*_, **__):
        raise Unavailable("It is busy.")

    monkeypatch.setattr(branch.service.vitals, "cluster", fail)
    monkeypatch.setattr(ClusterFactFinder, "observed_here", fail)
    ran = cli("status", code=Exit.FAILED)
    assert "All is well." not in ran.out
    assert f"of these branches are not known: {BRANCH_ID}" in ran.out


def test_a_restart_that_was_asked_for_is_well_for_a_while(cli, branch):
    def with_alerts(*kinds):
        for kind in kinds:
            branch.journal.record(f"instance.{kind}", "", app="shop", instance="w3")

    def restarts(state, ago_s):
        put_in_state(branch, "w3", state, restarts=3, since=branch.clock.wall() - ago_s)

    restarts("starting", 1)
    cli("status", code=Exit.FAILED)
    with_alerts("stopping", "stopped", "restarting")
    assert "All is well." in cli("status").out, "when it began is forgotten"
    with_alerts("failed", "restarting", "started", "stopping", "stopped", "restarting")
    ran = cli("status")
    assert "1 pending, 1 restarting, 1 running" in ran.out
    assert "All is well." in ran.out
    restarts("pending", 1)
    assert json.loads(cli("status -o json").out)["instances"]["restarting"] == 1
    assert cli("status w3", code=Exit.FAILED).out, "it does not run yet"
    restarts("starting", 61)
    cli("status", code=Exit.FAILED)
    restarts("starting", 1)
    with_alerts("failed", "stopped", "restarting")
    ran = cli("status", code=Exit.FAILED)
    assert "restarting" not in ran.out


@pytest.mark.parametrize(
    ("state", "restarts", "ago_s", "code"),
    [("starting", 0, 30, 0), ("pending", 0, 90, 1), ("starting", 3, 30, 1), ("running", 3, 90, 0)],
)
def test_a_worker_that_starts_is_well_the_first_time_and_not_for_long(
    state, restarts, ago_s, code, cli, branch
):
    put_in_state(branch, "w3", state, restarts=restarts, since=branch.clock.wall() - ago_s)
    cli("status", code=code)


@pytest.mark.usefixtures("url")
def test_a_worker_without_queues_is_found_by_those_of_its_application(cli, branch):
    application = Application(consumed=("celery",))
    branch.find_application.answer_with(
        by_spec(lambda spec: application if spec.celery_app else None)
    )
    branch.closed.simulate_put("/news/", json={"celery_app": "news"}, headers=ADMIN)
    cli("create instance n1 -a news")
    queues = [line.split()[4] for line in cli("get instances n1 w1 w3 --no-headers").lines]
    assert queues == ["(default)", "orders", "-"]
    assert re.search(r"^  queues +\(default\)$", cli("describe instance n1").out, re.MULTILINE)
    assert cli("get instances --queue celery -o name").lines == ["instance/n1"]
    assert cli("get instances -a news --queue orders -o name").lines == []
    for options in ("-a news", "--queue celery"):
        (line,) = cli(f"get consumers {options} --no-headers").lines
        assert line.split()[:3] == ["n1", "celery", "news"]
    assert "Set its queues" in cli("delete consumer n1 celery", code=Exit.NOT_FOUND).err


def test_a_depth_that_may_be_incomplete_says_so(cli, branch):
    row = QueueVitals(app="shop", name="orders", broker="redis://h/0", depth=7, depth_doubt="so")
    branch.queue_monitor.queue_vitals = (row,)
    assert cli("get queues").lines[1].endswith("its depth may be incomplete: so")
