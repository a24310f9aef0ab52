"""The rules that all commands share, over the table of all commands and that of all types."""

import io
import json

import click
import pytest

from cyme.cli import kinds
from cyme.cli.exits import Exit
from cyme.cli.root import root
from cyme.client.calls import Calls
from cyme.hosting.adoption.rules.steps import Adoption
from cyme.models.alerts import Alert
from cyme.models.branches import BranchState
from cyme.models.catalogue import Cause
from cyme.models.requests.adoptions import AdoptionState
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.workers import EarlierWorker, Process
from cyme.watching.performance.ranking import TaskName
from tests.cli.conftest import shown
from tests.cli.test_watch import PLAIN
from tests.support import WALL_S


def table(text):
    rows = (each.partition(":") for line in text.strip().splitlines() for each in line.split("|"))
    return {name.strip(): arguments for name, _, arguments in rows}


#: The commands that work on the app of -a, each with its arguments.
OF_AN_APP = table("""
    get: instances | describe: instance w1 | status | why | top: --once | rank | logs | events
    branches get: branch1 | create: queue new | set: instance w1 pool=solo
    deploy: -n | rollback | delete: instance w1 | scale: 2 | autoscale: w1 2
    limit: shop.add --at-once 1 | mute: no-consumer | unmute: no-consumer | exec: -- true
    start: w1 | stop: w1 | restart: w1 | start-all | restart-all | shutdown-all | move: w1
    export | import: Procfile | adopt: w --dry-run | send: shop.add --queue orders
    review | run: nightly | watch: redis://127.0.0.1:1
    take-over: --dry-run | retry: --dry-run | cancel: --dry-run | queue: orders http://127.0.0.1:1/
    pause: orders | resume: orders | peek: orders | purge: orders | invite: otto
    token create: new -r viewer | token list | context show | shell: -c print(app)
    instances list | instances get: w1 | instances add: new | instances delete: w1
    instances stats: w1 | instances autoscale: w1 2 | queues list | queues get: orders
    queues add: new | queues delete: orders --force | consumers list | consumers add: w1 orders
    consumers delete: w1 orders
""")
#: The commands that concern no app, or whose arguments name the object.
OF_NO_APP = table("""
    stack: w1 | inspect: w@box | control: w@box shutdown
    drain: branch1 --dry-run | undrain: branch1 | rebalance
    apply: -f fleet.toml --wait --wait-timeout 9 --yes
    diff: -f fleet.toml | continue: a --dry-run | login: :1 --token-stdin --no-check
    context list | context use: prod | context set: prod | context delete: prod | context none
    token revoke: ci | rotate-secret: --dry-run | cluster-address | completion: zsh | help | version
    alert-target set: new | alert-target list | alert-target test | alert-target delete: ops
    apps list | apps get: blog | apps add: new | apps delete: blog --force
    correct: a | branches list | wait: instance w1 --for running
""")
ARGUMENTS = OF_AN_APP | OF_NO_APP
#: These need a real branch to succeed. A command that ends in an error warns of no option.
FAILING = table("""
    continue | control | inspect | rotate-secret | adopt | exec | instances stats | invite | move
    rollback | take-over | correct
""")
WITH_NOWAIT = table("""
    create | set | deploy | delete | scale | autoscale | instances add | instances delete
    instances autoscale | queues add | queues delete | consumers add | consumers delete | apps add
    apps delete
""")
REFUSING = table("dev | backup: all.backup")
#: These read the command line of another program.
FOREIGN = table("flower")


def commands(group=root, words=()):
    ctx = click.Context(group)
    for name in group.list_commands(ctx):
        command = group.get_command(ctx, name)
        if isinstance(command, click.Group):
            yield from commands(command, (*words, name))
        else:
            yield " ".join((*words, name)), command


@pytest.fixture
def scene(branch, url, cli, monkeypatch, tmp_path):
    """Two apps, of which shop has objects of most types."""
    monkeypatch.setenv("CYME_TOKEN", "cyme_a_admin")
    monkeypatch.setattr("cyme.cli.main.become_watch", lambda *_: None)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"http://127.0.0.1:1/")))
    branch.members.change("branch2", state=BranchState.LEFT)
    for path in ("/shop/", "/blog/", "/shop/queues/orders/",
                 "/shop/instances/w1/?queues=orders&branch=branch1",
                 "/shop/schedules/nightly/?task=shop.add&every=60&queue=orders"):  # fmt: skip
        branch.client.put(path)
    branch.supervisor.runs("w1", 7)
    failed = TaskEvent(TaskEventKind.FAILED, "a", "w1@branch1", WALL_S, name="shop.add")
    branch.send_task_events("shop", failed)
    (tmp_path / "fleet.toml").write_text("[apps.shop]\n[apps.blog]\n")
    (tmp_path / "Procfile").write_text("worker: celery -A tasks worker\n")
    for line in ("context set prod :1", "alert-target set ops", "mute no-consumer x -a shop",
                 "token create ci -r viewer"):  # fmt: skip
        cli(line)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"http://127.0.0.1:1/")))


def test_the_tables_have_every_command():
    assert sorted([*OF_AN_APP, *OF_NO_APP, *REFUSING, *FOREIGN]) == sorted(dict(commands()))


@pytest.mark.parametrize("name", OF_AN_APP)
@pytest.mark.long
def test_the_app_option_chooses_the_app(name, scene, cli, monkeypatch):
    requests, ask = [], Calls.ask
    monkeypatch.setattr(Calls, "ask", lambda *a, **k: requests.append((a, k)) or ask(*a, **k))
    monkeypatch.setattr("cyme.cli.main.become_watch", lambda *a: requests.append(a))
    other, own = (cli(f"{name} -a {app} {ARGUMENTS[name]}", code=None) for app in ("ghost", "shop"))
    assert "ghost" in repr(requests) or other != own
    assert "no effect" not in other.err + own.err
    assert "Usage:" not in own.err


@pytest.mark.parametrize("name", [name for name in ARGUMENTS if name not in FAILING])
@pytest.mark.long
def test_a_command_warns_of_exactly_the_options_without_an_effect(name, scene, cli):
    has_output = any("--output" in each.opts for each in dict(commands())[name].params)
    has_output &= name not in {"wait", "branches get"}  # one prints only a task; -a filters a table
    output = "-o json" if has_output else ""
    ran = cli(f"-a shop -n -D elsewhere {name} {output} {ARGUMENTS[name]}", code=None)
    assert ran.code in {Exit.OK, Exit.FAILED, Exit.PARTLY}
    warned = {line.split()[0] for line in ran.err.splitlines() if "has no effect" in line}
    idle = {"--app": name in OF_NO_APP, "--nowait": name not in WITH_NOWAIT, "--instance-dir": True}
    assert warned == {flag for flag, is_idle in idle.items() if is_idle}
    if has_output:
        assert isinstance(json.loads(ran.out), dict | list)


@pytest.mark.parametrize("name", REFUSING)
def test_a_command_that_the_app_option_would_mislead_refuses_it(name, still_branch, cli):
    assert "-a" in cli(f"{name} -a shop {REFUSING[name]}", code=Exit.USAGE).err


@pytest.mark.parametrize(
    ("line", "flag"),
    [
        ("-F json get apps", "--format"),
        ("start w1 --wait-timeout 5", "--wait-timeout"),
        ("context list --url :1", "--url"),
        ("describe app shop --last week", "--last"),
        ("get task a --state SUCCESS", "--state"),
        ("retry --stop --queue orders", "--queue"),
        ("scale shop 1 -a blog", "--app"),
        ("send shop shop.add --queue orders -a blog", "--app"),
    ],
)
def test_an_option_that_does_not_fit_the_rest_is_a_warning(line, flag, scene, cli):
    assert cli(line).err.count(f"{flag} has no effect here.") == 1


def test_a_number_is_a_count_unless_an_app_has_that_name(scene, cli, branch):
    assert "Which app?" in cli("scale 3", code=Exit.USAGE).err
    cli("scale -a shop 1001", code=Exit.USAGE)
    cli("scale -a shop 3")
    cli("create app 2")
    assert "The app 2 has no scaling policy" in cli("scale -a shop 2").out
    assert len(shown(branch, "/shop/instances/")) == 3


def test_a_task_is_sent_with_the_app_in_either_place(scene, cli, branch):
    for app in ("shop", "-a shop", "-a shop shop"):
        assert not cli(f"send {app} shop.add 1 --queue orders").err
    assert [json.loads(each.arguments) for each in branch.tasks.requests] == [[[1], {}]] * 3


@pytest.mark.parametrize("name", ["why", "status"])
def test_only_the_option_hides_the_findings_of_other_apps(name, url, cli, branch, monkeypatch):
    for path in ("/shop/", "/blog/", "/shop/queues/orders/"):
        branch.client.put(path)
    branch.queue_monitor.depths["orders"] = 5
    cli(f"{name} -a shop", code=Exit.FAILED)
    cli(f"{name} -a blog")
    monkeypatch.setenv("CYME_APP", "blog")
    cli(name, code=Exit.FAILED)


def test_an_app_is_described_with_its_instances_whatever_the_default_is(scene, cli, monkeypatch):
    monkeypatch.setenv("CYME_APP", "blog")
    assert "w1" in cli("describe app shop").out


def test_every_stream_is_followed_with_the_same_option():
    flags = {"-f", "-w", "--follow", "--watch"}
    following = {
        name: set(each.opts)
        for name, command in commands()
        for each in command.params
        if flags & set(each.opts) and each.is_flag
    }
    assert following == dict.fromkeys(("get", "events", "logs"), flags)


def test_get_lists_what_any_other_command_lists(scene, cli):
    for noun in (name.split()[0] for name, _ in commands() if name.endswith(" list")):
        assert cli(f"get {noun} -o name").lines == cli(f"{noun} list -o name").lines != []


@pytest.fixture
def one_of_each(scene, cli, branch, monkeypatch, tmp_path):
    child = TaskEvent(
        TaskEventKind.RECEIVED, "b", "w1@branch1", WALL_S, name="add", parent="a", root="a"
    )
    branch.send_task_events("shop", child)
    for minute in range(6):
        at = WALL_S - 60 * minute
        for kind in (TaskEventKind.RECEIVED, TaskEventKind.SUCCEEDED):
            event = TaskEvent(kind, f"t{minute}", "w1@branch1", at, name="tick")
            branch.send_task_events("shop", event)
    names = [TaskName("shop", "tick")]  # they come from a history on disk
    monkeypatch.setattr(branch.service.performance, "rarest_first", lambda _hours: names)
    where = {"instance": "w1", "app": "shop", "branch": "branch1", "since": WALL_S}
    branch.supervisor.earlier = [EarlierWorker(**where, pid=8)]
    adoption = Adoption(**where, node="w@box", process=Process(9, 1.0, "boot"), celery_app="shop",
                        state=AdoptionState.DONE, reason="")  # fmt: skip
    monkeypatch.setattr(branch.service.hosting.adoptions, "list", lambda: [adoption])
    branch.surveys.workers = {"celery@box": PLAIN}
    deep = Cause.QUEUE_DEEP
    branch.alerts = (Alert(id="a", kind=deep, subject="orders", app="shop", reason="", since=1.0),)
    branch.clock.advance(3.0)
    branch.service.audit._file.path = tmp_path / "audit.sqlite"
    branch.service.audit.start()
    cli("-a shop limit shop.add --at-once 1", code=Exit.PARTLY)  # the plain worker ignores it
    for line in ("scale --max 3", "scale --max 2 -q orders", "deploy -n pool=solo"):
        cli(f"-a shop {line}")
    yield
    branch.service.audit.stop(5.0)


@pytest.mark.parametrize("kind", kinds.KINDS, ids=lambda kind: kind.plural)
@pytest.mark.long
def test_each_object_that_get_lists_can_be_described(kind, one_of_each, cli, monkeypatch):
    monkeypatch.setenv("CYME_APP", "shop")
    code = Exit.PARTLY if kind.plural == "workflows" else Exit.OK  # branch2 does not answer
    names = cli(f"get {kind.plural} -o name", code=code).lines
    for name in (names[0], names[-1]):
        title, *details = cli("describe", name).lines
        assert title.endswith(name.partition("/")[2])
        assert details
    cli(f"describe {kind.singular} ghost", code=Exit.NOT_FOUND)
