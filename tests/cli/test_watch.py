"""``cyme watch``, and the commands that meet workers which Cyme did not start."""

import json
import os
import re
from pathlib import Path
from urllib.parse import parse_qsl

import pytest

from cyme.branch.settings.sources import load
from cyme.cli.exits import Exit
from cyme.client.tasks import AppTasks
from cyme.errors import SettingsError
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.records import Broker
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from cyme.values import replace
from cyme.watching.applying.entries import NoteCause
from cyme.watching.watch.loop import ENABLE_EVENTS_PERIOD_S
from tests.api.branch import BRANCH_ID
from tests.controller.house import service_of

PLAIN = WorkerProfile(
    queues=("orders", "all"),
    lasting_queues=("orders",),
    slots=4,
    running=(HeldTask(uuid="t1", name="shop.pay", began_at=1.0),),
)


@pytest.fixture
def started(monkeypatch):
    """Return the options and the variables of each watch that a command has become."""
    calls = []
    monkeypatch.delenv("CELERY_BROKER_URL", raising=False)
    monkeypatch.setattr("cyme.cli.main.become_watch", lambda *given: calls.append(given))
    return calls


@pytest.fixture
def watching(branch):
    branch.service = service_of(replace(branch.service.parts, watched_app="watched"))
    branch.surveys.workers["celery@box"] = PLAIN
    branch.service.watching.step()
    return branch


def test_a_new_password_keeps_the_history(cli, started, monkeypatch):
    cli("watch redis://:first-secret@127.0.0.1:1/0 --port 5555 -- --require-token")
    monkeypatch.setenv("CELERY_BROKER_URL", "redis://:second-secret@127.0.0.1:1/0")
    cli("watch")
    cli("watch redis://127.0.0.1:1/1")
    (arguments, first), (_, second), (_, other) = started
    assert arguments == ["--require-token"]
    assert ("second-secret" in second["CYME_BROKER"], first["CYME_ADDRESS"]) == (True, ":5555")
    for name in ("CYME_INSTANCE_DIR", "CYME_CLUSTER"):
        assert first[name] == second[name] != other[name]


@pytest.mark.parametrize("words", ["watch", "watch ftp://me:hidden@127.0.0.1", "watch nonsense"])
def test_a_missing_or_wrong_broker_is_refused(cli, started, words):
    error = cli(words, code=Exit.USAGE).err
    assert ("broker" in error, "hidden" in error, started) == (True, False, [])


def test_the_app_has_the_name_that_the_workers_have(cli, started, monkeypatch):
    cli(f"watch redis://127.0.0.1:1/0 -a shop --apply {__file__}")
    cli("watch redis://127.0.0.1:1/0")
    monkeypatch.setenv("CYME_APP", "shop")
    cli("watch redis://127.0.0.1:1/0")
    (_, given), (_, unnamed), (_, inherited) = started
    assert (given["CYME_APPLY"], inherited["CYME_WATCH_NAME"]) == (__file__, "shop")
    assert given["CYME_CLUSTER"] == inherited["CYME_CLUSTER"] != unnamed["CYME_CLUSTER"]


def test_the_branch_decides_about_a_missing_fleet_file(cli, started):
    cli("watch redis://127.0.0.1:1/0 --apply missing.toml --prune")
    ((_, given),) = started
    assert (Path(given["CYME_APPLY"]).name, given["CYME_PRUNE"]) == ("missing.toml", "1")


def test_a_read_only_root_leaves_the_volume_for_the_state(cli, started, monkeypatch, tmp_path):
    (volume := tmp_path / "volume").mkdir()
    monkeypatch.setenv("CYME_INSTANCE_DIR", str(volume / "branch"))
    access = os.access
    monkeypatch.setattr(
        os, "access", lambda path, mode: access(path, mode) and (mode != os.W_OK or path == volume)
    )
    assert "CYME_STATE_DIR" in cli("watch redis://127.0.0.1:1/0").err
    (tmp_path / "state").mkdir()  # it may have the cluster's secret
    cli("watch redis://127.0.0.1:1/0")
    directories = [given["CYME_STATE_DIR"] for _, given in started]
    assert directories == [str(volume / "branch/state"), str(tmp_path / "state")]


@pytest.mark.usefixtures("url")
def test_the_status_shows_a_difference_from_the_fleet_file(cli, branch):
    branch.service.applied_file.note_trouble(NoteCause.FAULTY, "fleet.toml is faulty.")
    assert "file       fleet.toml is faulty." in cli("status").lines
    assert json.loads(cli("status -o json").out)["fleet_file"][0]["cause"] == "faulty"


def test_a_default_app_hides_no_history(cli, started, monkeypatch, tmp_path):
    cli(f"--state-dir {tmp_path} watch redis://127.0.0.1:1/0")
    Path(started[0][1]["CYME_INSTANCE_DIR"]).mkdir(parents=True)
    monkeypatch.setenv("CYME_APP", "shop")
    assert "stays watched" in cli(f"--state-dir {tmp_path} watch redis://127.0.0.1:1/0").err
    assert started[1][1] == started[0][1] | {"CYME_APP": "shop"}


def test_without_the_application_a_schedule_needs_a_queue(watching, url, cli):
    create = "-a watched create schedule s task=shop.pay every=60"
    assert "queue" in cli(create, code=None).err
    assert watching.records.schedule("watched", "s") is None
    cli(f"{create} queue=orders")
    assert "'cyme watch -A'" in cli("take-over watched", code=None).err


def test_the_list_shows_what_a_worker_announces(watching, url, cli):
    announced = Announcement("post", "v7", frozenset({"limits"}))
    attached = replace(PLAIN, announcement=announced, missing_additions=("stacks",))
    watching.surveys.workers["celery@pod"] = attached
    _, plain, pod = cli("get workers").out.splitlines()
    assert ("no" in plain.split(), {"post", "yes", "v7"} <= set(pod.split())) == (True, True)
    assert pod.endswith("It lacks the addition stacks.")


def test_a_search_by_queue_counts_the_tasks_without_a_known_one(watching, url, cli):
    watching.surveys.workers["one@pod"] = WorkerProfile(queues=("orders",))
    watching.service.telemetry.collecting.judge()
    cli("get workers")

    def receive(node):
        event = TaskEvent(TaskEventKind.RECEIVED, node, node, watching.clock.wall(), name="pay")
        watching.send_task_events("watched", event)
        return cli("get tasks --queue orders -o name")

    found = receive("one@pod")
    assert (found.out.split(), "is not known" in found.err) == (["task/one@pod"], False)
    assert "The queue of 1 other task is not known" in receive("celery@box").err


def test_a_group_is_listed_without_workers_until_it_is_deleted(watching, url, cli):
    watching.service.watching.step()
    _, row = cli("get groups").out.splitlines()
    assert row.split()[:4] == ["orders", "watched", "1", "orders"]
    assert "has workers" in cli("delete group orders -a watched", code=None).err
    watching.surveys.workers.clear()
    assert cli("get groups").out.splitlines()[1].split()[2] == "0"
    cli("delete group orders -a watched")
    assert cli("get groups -o name").out == ""


def test_the_description_of_the_app_warns_of_an_untested_celery(watching, url, cli):
    assert "tested" not in cli("describe app watched").out
    watching.surveys.workers["celery@pod"] = replace(PLAIN, announcement=Announcement(celery="9.1"))
    cli("get workers")
    assert "celery@pod runs with Celery 9.1, and Cyme was" in cli("describe app watched").out


def test_an_application_names_its_own_broker(cli, started, monkeypatch):
    monkeypatch.setenv("CYME_BROKER", "redis://127.0.0.1:1/0")
    cli("watch -A shop")
    cli("watch -A post")
    (_, shop), (_, post) = started
    assert (shop["CYME_WATCH_APP"], "CYME_BROKER" in shop) == ("shop", False)
    assert shop["CYME_INSTANCE_DIR"] != post["CYME_INSTANCE_DIR"]


def test_a_watch_can_leave_task_events_off_and_keeps_its_history(cli, started):
    cli("watch redis://127.0.0.1:1/0 --without-task-events")
    cli("watch redis://127.0.0.1:1/0")
    (_, off), (_, usual) = started
    assert off == {**usual, "CYME_WITHOUT_TASK_EVENTS": "1"}


def test_a_worker_command_names_the_application(cli, started):
    cli("watch --worker-command 'shop-server celery worker'")
    cli("watch --worker-command 'post-server celery worker'")
    (_, shop), (_, post) = started
    assert shop["CYME_WATCH_COMMAND"] == "shop-server celery worker"
    assert ("CYME_WATCH_APP" in shop, "CYME_WATCH_PYTHON" in shop) == (False, True)
    assert shop["CYME_INSTANCE_DIR"] != post["CYME_INSTANCE_DIR"]


def test_links_reach_the_branch_whole_and_keep_its_history(cli, started, tmp_path):
    cli("watch redis://127.0.0.1:1 --link a=http://a/?q=(b,{id}) --link b=http://b")
    cli("watch redis://127.0.0.1:1")
    (_, given), (_, plain) = started
    links = load({}, given, here=tmp_path).settings.watch_links
    assert links == (("a", "http://a/?q=(b,{id})"), ("b", "http://b"))
    assert given["CYME_INSTANCE_DIR"] == plain["CYME_INSTANCE_DIR"]
    for text, fault in (
        ("a=http://a/b c", "a space in a URL as %20"),
        ("a=http://a a=http://b", "the same name"),
        ("a=ftp://a", "must begin with http://"),
    ):
        with pytest.raises(SettingsError, match=fault):
            load({}, given | {"CYME_WATCH_LINKS": text}, here=tmp_path)


def test_options_describe_workers_without_their_application(cli, started, tmp_path, monkeypatch):
    (tmp_path / "ca.pem").touch()
    monkeypatch.chdir(tmp_path)
    cli("watch rediss://127.0.0.1:1/0 --tls-ca ca.pem --key-prefix shop: --event-exchange shopev")
    cli("watch rediss://127.0.0.1:1/0")
    (_, given), (_, plain) = started
    query = dict(parse_qsl(given["CYME_BROKER"].partition("?")[2]))
    assert query == {"ssl_cert_reqs": "required", "ssl_ca_certs": str(tmp_path / "ca.pem")}
    assert (given["CYME_WATCH_KEY_PREFIX"], given["CYME_WATCH_EVENT_EXCHANGE"]) == (
        "shop:",
        "shopev",
    )
    assert given["CYME_INSTANCE_DIR"] != plain["CYME_INSTANCE_DIR"]


@pytest.mark.parametrize(
    ("words", "fault"),
    [
        ("-A shop --key-prefix shop:", "cannot be combined with -A"),
        ("redis://127.0.0.1:1 --python python3", "Give -A too"),
        ("amqp://127.0.0.1:1 --key-prefix shop:", "does not apply to RabbitMQ"),
        (f"redis://127.0.0.1:1 --tls-ca {__file__}", "as with rediss://"),
        ("--worker-command shop -A shop", "Leave out -A"),
        ("--worker-command shop --key-prefix shop:", "combined with --worker-command"),
        ("--worker-command 'shop && post'", "no shell runs it"),
    ],
    ids=["application", "python", "prefix", "tls", "both", "command", "shell"],
)
def test_an_option_without_effect_is_refused(cli, started, words, fault):
    assert (fault in cli(f"watch {words}", code=Exit.USAGE).err, started) == (True, [])


def broadcasts(branch):
    """Return how often a watch has switched events on, apart from its start and its surveys."""
    if turns := branch.event_switch.turns:
        return turns - 1 - branch.surveys.pings
    return branch.controls.calls.count(("enable_events", "{}"))


def test_a_worker_that_does_not_answer_gets_few_commands_and_is_named(watching, url, cli):
    service, surveys = watching.service, watching.surveys
    service.telemetry.collecting.judge()
    before, earlier_broadcasts = surveys.pings, broadcasts(watching)
    for _ in range(12):
        watching.clock.advance(ENABLE_EVENTS_PERIOD_S)
        beat = WorkerEvent("own@box", watching.clock.wall(), online=True)
        watching.listeners.deliver(service.parts.default_broker, beat)
        service.watching.step()
        service.running_workers.unsupervised()
    assert (surveys.pings - before, broadcasts(watching)) == (2, earlier_broadcasts)
    output = cli("why", code=Exit.UNREACHABLE).out
    assert ("own@box" in output, "Nothing is stuck" in output) == (True, False)


@pytest.mark.parametrize("has_heard_shutdown", [True, False])
def test_a_pod_that_finishes_its_last_task_need_not_answer(watching, has_heard_shutdown):
    service, now = watching.service, watching.clock.wall()
    service.telemetry.collecting.judge()
    events = [WorkerEvent("old@pod", now, online=False)] * has_heard_shutdown
    for each in (*events, TaskEvent(TaskEventKind.SUCCEEDED, "t9", "old@pod", now)):
        watching.listeners.deliver(service.parts.default_broker, each)
    for _ in range(4):
        watching.clock.advance(ENABLE_EVENTS_PERIOD_S)
        service.watching.step()
    assert service.running_workers.blind_spots() == []
    assert [each.node for each in service.running_workers.unsupervised()] == ["celery@box"]


@pytest.mark.parametrize(("additions", "surveys"), [((), 4), (("refused-messages",), 1)])
def test_attached_workers_are_surveyed_once_a_minute(watching, additions, surveys):
    service, announcement = watching.service, Announcement(additions=frozenset(additions))
    watching.surveys.workers["celery@box"] = replace(PLAIN, announcement=announcement)
    service.telemetry.collecting.judge()
    counts = []
    for _ in range(16):
        watching.clock.advance(ENABLE_EVENTS_PERIOD_S)
        beat = WorkerEvent("celery@box", watching.clock.wall(), online=True, period_s=2.0)
        watching.listeners.deliver(service.parts.default_broker, beat)
        service.watching.step()
        counts.append(watching.surveys.pings)
    assert counts[-1] - counts[-13] == surveys
    assert (broadcasts(watching) > 12) == (not additions)
    watching.surveys.workers["new@box"] = PLAIN
    beat = WorkerEvent("new@box", watching.clock.wall(), online=True)
    watching.listeners.deliver(service.parts.default_broker, beat)
    before = broadcasts(watching)
    service.watching.step()
    assert broadcasts(watching) == before + 1


@pytest.mark.parametrize(("scheme", "surveys"), [("amqp", 1), ("redis", 4)])
def test_a_plain_neighbour_is_surveyed_often_where_that_shows_its_drops(branch, scheme, surveys):
    broker = Broker(f"{scheme}://127.0.0.1:1/0")
    parts = replace(branch.service.parts, watched_app="watched", default_broker=broker)
    service = branch.service = service_of(parts)
    attached = replace(PLAIN, announcement=Announcement(additions=frozenset({"refused-messages"})))
    branch.surveys.workers |= {"celery@box": PLAIN, "celery@pod": attached}
    service.watching.step()
    service.telemetry.collecting.judge()
    counts = []
    for _ in range(16):
        branch.clock.advance(ENABLE_EVENTS_PERIOD_S)
        for node in branch.surveys.workers:
            beat = WorkerEvent(node, branch.clock.wall(), online=True, period_s=2.0)
            branch.listeners.deliver(broker, beat)
        service.watching.step()
        counts.append(branch.surveys.pings)
    assert counts[-1] - counts[-13] == surveys
    assert broadcasts(branch) == 17


def test_events_are_switched_on_and_a_queue_outlives_its_worker(watching):
    watching.surveys.workers.clear()
    watching.clock.advance(60.0)
    watching.service.watching.step()
    assert broadcasts(watching) == 1, "only while a worker is there"
    assert watching.service.queues.names("watched") == ["orders"]
    assert watching.service.running_workers.unsupervised() == []


def test_a_worker_that_has_ended_can_be_asked_about(watching):
    watching.surveys.workers.clear()
    watching.clock.advance(60.0)
    watching.service.watching.step()
    assert "celery@box is unresponsive" in watching.service.diagnoses.why("celery@box").state


def test_messages_that_pass_idle_workers_are_noted(watching):
    workers = watching.service.running_workers
    watching.surveys.passing.add("orders")
    for _ in range(3):
        workers.unsupervised()
    assert len(workers.coverage.traces.vanished["orders"]) == 2


def test_deliveries_that_no_worker_reports_are_counted(watching):
    workers = watching.service.running_workers
    for watching.surveys.delivered in (100, 130):
        workers.unsupervised()
    assert [each.surplus for each in workers.coverage.traces.deliveries] == [100, 130]


def test_a_worker_that_misses_one_answer_keeps_its_queues(watching):
    service = watching.service
    service.telemetry.collecting.judge()
    watching.surveys.workers.clear()
    beat = WorkerEvent("celery@box", watching.clock.wall(), online=True)
    watching.listeners.deliver(service.parts.default_broker, beat)
    (worker,) = service.running_workers.unsupervised()
    assert (worker.state, worker.queues) == ("silent", PLAIN.queues)


def test_watched_workers_are_rows_and_a_pause_names_the_plain_ones(watching, url, cli):
    row = cli("get workers").lines[1].split()
    assert row[:8] == ["celery@box", "watched", "running", "-", "orders,all", "4", "1", "shop.pay"]
    warned = cli("pause orders -a watched").err
    assert "celery@box cannot read the pause at the broker, so the watch keeps it up" in warned
    assert "keeps consuming" not in warned
    assert watching.records.app("watched").paused_queues == ("orders",)


@pytest.mark.parametrize(
    "words",
    [
        "create instance w1 -q orders",
        "-n create instance w1 -q orders",
        "scale watched 1",
        "limit shop.pay --at-once 1",
        "queue watched orders http://127.0.0.1:1/",
    ],
)
def test_nothing_runs_in_the_watched_app(watching, url, cli, words):
    assert "only watches celery@box" in cli(f"-a watched {words}", code=None).err
    assert watching.records.instances() == []


def test_the_only_app_of_a_watch_needs_no_name(watching, url, cli):
    for name in set(cli("get apps -o name").lines) - {"app/watched"}:
        cli(f"delete {name} --yes")
    assert "Which app?" in cli("pause", "orders", "-a", "", code=Exit.USAGE).err
    cli("pause orders")
    assert watching.records.app("watched").paused_queues == ("orders",)
    cli("create app other")
    assert "Which app?" in cli("resume orders", code=Exit.USAGE).err


def test_a_task_for_the_only_app_of_a_watch_needs_no_app(watching, url, cli, monkeypatch):
    for name in set(cli("get apps -o name").lines) - {"app/watched"}:
        cli(f"delete {name} --yes")
    sent = []
    monkeypatch.setattr(AppTasks, "send", lambda _self, *call, **_options: sent.append(call[:2]))
    monkeypatch.setattr("cyme.cli.commands.send.print_sent", lambda *_: Exit.OK)
    for words in ("shop.pay", "shop.pay 7", "watched shop.pay 7"):
        cli(f"send {words}")
    assert sent == [("shop.pay", []), ("shop.pay", [7]), ("shop.pay", [7])]


@pytest.mark.parametrize(
    "words", ["version", "describe app watched", "get workers", "get apps", "events -o wide"]
)
def test_a_watch_uses_no_term_of_hosting(watching, url, cli, words):
    out = cli(words).out.replace(BRANCH_ID, "")
    assert out
    assert not re.findall("branch|instance|cluster|restart", out, re.IGNORECASE)


@pytest.mark.parametrize(
    "words",
    [
        *("status", "why", "top", "get workers", "get queues", "get apps"),
        *("describe worker celery@box", "describe queue orders"),
    ],
)
def test_a_watch_speaks_of_no_branch_instance_or_cluster(watching, url, cli, monkeypatch, words):
    monkeypatch.setattr("cyme.cli.environment.width_of", lambda _stream: 120)
    printed = cli(words, code=None).out.lower()
    assert printed
    assert [each for each in ("branch", "instance", "cluster") if each in printed] == []


def test_the_watched_app_and_its_queues_can_be_changed(watching, url, cli):
    cli("create queue mails -a watched")
    cli("delete queue mails -a watched")
    cli("set app watched max_concurrency=2")


def test_a_pause_and_a_limit_name_the_workers_that_they_do_not_reach(branch, url, cli):
    branch.surveys.workers = {"celery@box": PLAIN, "other@box": WorkerProfile(queues=("own",))}
    cli("create app shop")
    cli("create queue orders -a shop")
    cli("create instance w1 -a shop -q orders")
    assert "celery@box keeps consuming from orders" in cli("pause orders -a shop", code=8).err
    assert "celery@box ignores the limit" in cli("limit shop.pay -a shop --at-once 1", code=8).err
    assert "celery@box ignores the pause" in cli("pause task shop.pay -a shop", code=8).err
    assert cli("get workers --queue orders -o name").lines == ["worker/w1", "worker/celery@box"]


def test_the_pause_of_a_task_that_no_worker_has_is_a_warning(watching, url, cli):
    announced = Announcement(additions=frozenset({"limits", "rules"}))
    attached = replace(PLAIN, announcement=announced, registered=("shop.export",))
    watching.surveys.workers["celery@box"] = attached
    cli("get workers")
    assert "Did you mean 'shop.export'?" in cli("pause task shop.exprot -a watched").err
    assert "has a task named" not in cli("pause task shop.export -a watched").err


def test_the_row_of_an_instance_has_the_fields_of_its_worker(branch, url, cli):
    branch.surveys.workers = {"celery@box": replace(PLAIN, pool="thread")}
    cli("create app shop")
    cli("create queue orders -a shop")
    cli("create instance w1 -a shop pool=gevent")
    branch.supervisor.runs("w1", 7)
    supervised, plain = json.loads(cli("get workers -o json").out)["items"]
    assert (supervised["pool"], "restarts" in supervised["abilities"]) == ("gevent", True)
    assert (plain["pool"], plain["abilities"]) == ("threads", [])


def test_an_instance_without_the_code_of_an_announced_app_gets_none_of_its_queues(
    watching, url, cli
):
    queues = {"queues": ("bills",), "lasting_queues": ("bills",)}
    watching.surveys.workers["pod@a"] = WorkerProfile(announcement=Announcement("bank"), **queues)
    cli("get workers")
    watching.service.watching.step()
    for words in ("scale bank 2 -q bills", "scale bank --wait-under 10s --max 2"):
        assert "would discard their tasks" in cli(words, code=Exit.CONFLICT).err
    assert watching.records.instances_of("bank") == []
    cli("create queue hooks -a bank")
    cli("create instance w1 -a bank -q hooks")


@pytest.mark.parametrize(
    ("app", "additions", "warning"),
    [
        ("shop", {"limits", "rules"}, ""),
        ("", {"limits", "rules"}, "CYME_APP is not set there. Set it to shop."),
        ("mail", {"limits", "rules"}, "CYME_APP is mail there."),
        ("shop", {"limits"}, "See the worker's log."),
    ],
)
def test_a_limit_goes_by_what_a_worker_announces(branch, url, cli, app, additions, warning):
    announcement = Announcement(app, additions=frozenset(additions))
    branch.surveys.workers = {"pod@a": WorkerProfile(queues=("orders",), announcement=announcement)}
    cli("create app shop")
    cli("create queue orders -a shop")
    text = " ".join(cli("limit shop.pay -a shop --at-once 1", code=8 if warning else 0).err.split())
    assert warning in text
    assert ("ignores" in text) == bool(warning)


def test_the_status_names_plain_workers_beside_instances(watching, url, cli):
    assert cli("status", code=None).lines[0] == "workers    1 running: celery@box"
    watching.admin.instances.put("shop", "w1", {})
    instances, workers = cli("status", code=None).lines[1:3]
    assert (instances.split()[:2], "celery@box" in workers) == (["instances", "1"], True)


@pytest.fixture
def fleet(watching, monkeypatch):
    """Return a function that delivers the heartbeats of 500 watched workers, and other events."""
    # Their diagnosis computes without a pause, for seconds on a busy machine. Its deadlines use the
    # real clock, so the branch would miss its own answer.
    for name in ("facts.cluster.BRANCHES_TIMEOUT_S", "use_cases.DIAGNOSIS_TIMEOUT_S"):
        monkeypatch.setattr(f"cyme.watching.diagnosis.{name}", 25.0)
    nodes, service = [f"celery@{number}" for number in range(500)], watching.service
    watching.surveys.workers = dict.fromkeys(nodes, replace(PLAIN, running=()))
    watching.inspections.answers = dict.fromkeys(nodes, WorkerAnswer(queues=("orders",), slots=4))
    service.telemetry.collecting.judge()

    def step(*events):
        watching.clock.advance(ENABLE_EVENTS_PERIOD_S)
        beats = (WorkerEvent(node, watching.clock.wall(), online=True) for node in nodes)
        watching.listeners.deliver(service.parts.default_broker, *beats, *events)
        service.watching.step()

    step()
    return step


def test_all_workers_of_a_large_fleet_are_listed_and_well(watching, fleet, url, cli):
    fleet(*(WorkerEvent(f"pod@{n}", watching.clock.wall(), online=False) for n in range(3000)))
    assert "500 running" in cli("status").out
    assert "300 more workers (only 200 were asked)" in cli("why").out


def test_a_large_fleet_is_seldom_surveyed_and_its_list_follows_the_events(watching, fleet):
    before = watching.surveys.pings
    for _ in range(10):
        fleet()
    fleet(TaskEvent(TaskEventKind.STARTED, "t", "celery@7", watching.clock.wall()))
    busy = {each.node: each.busy for each in watching.service.running_workers.unsupervised()}
    assert (busy["celery@7"], busy["celery@8"], watching.surveys.pings) == (1, 0, before)
    for number in range(6):
        fleet(WorkerEvent(f"pod@{number}", watching.clock.wall(), online=False))
    assert watching.surveys.pings - before == 2


def test_status_why_and_the_lists_name_a_period_of_dropped_events(watching, fleet, url, cli):
    watching.listeners.listening[watching.service.parts.default_broker.url].on_shed(7)
    assert "some tasks from" in cli("why", code=Exit.UNREACHABLE).out
    assert "counts are too low" in cli("status", code=Exit.FAILED).out
    assert "counts are too low" in cli("get tasks").err
    for _ in range(20):
        fleet()
    assert "But Cyme dropped task events from" in cli("status").out


def test_a_prefix_goes_to_the_branch_and_keeps_the_history(cli, started):
    cli("watch redis://127.0.0.1:1/0 --url-prefix flower")
    cli("watch redis://127.0.0.1:1/0")
    (_, prefixed), (_, bare) = started
    assert prefixed == bare | {"CYME_URL_PREFIX": "flower"}


def test_the_store_reaches_the_watch_as_a_variable(cli, started):
    cli("watch redis://127.0.0.1:1/0 --store postgresql://ann:hush@db/shop")
    ((arguments, variables),) = started
    assert (arguments, variables["CYME_STORE"]) == ([], "postgresql://ann:hush@db/shop")
