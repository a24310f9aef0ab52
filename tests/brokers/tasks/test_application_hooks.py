"""Reading an application runs none of its hooks; sending runs each once and reports the outcome."""

import json
import socket
from pathlib import Path

import pytest

from cyme.branch.system_clock import SystemClock
from cyme.brokers.tasks.application import ApplicationTasks
from cyme.brokers.tasks.resident import ResidentApplication
from cyme.errors import STILL_LOADING, BrokerUnavailable
from cyme.interpreter.programs import Interpreter
from cyme.models.prepared_tasks import RunRequest, has_body, plan_of, prepared_task_of
from cyme.models.tasks import TaskRequest
from tests.brokers.tasks import test_application_beat
from tests.brokers.tasks.test_application_beat import DJANGO, ROWS, beat, entries_of
from tests.waiting import eventually

django = test_application_beat.django

#: Each hook appends its name to the file ``acts``, and so does each message that is published.
SHOP = """
import datetime, functools, json, os
import kombu
from celery import Celery, Task, signals
from celery.beat import BeatLazyFunc
from celery.result import EagerResult
from kombu.serialization import register
from kombu.transport import memory

def act(what):
    with open("acts", "a") as file: file.write(json.dumps(what) + "\\n")

memory.Channel._put = lambda self, queue, message, **_: act({"queue": queue, **message["headers"]})

class Once(Task):
    def apply_async(self, args=None, kwargs=None, **options):
        act("lock")
        try: open("lock", "x").close()
        except FileExistsError: return EagerResult(None, None, "REJECTED")
        return super().apply_async(args, kwargs, **options)

class Tenant(Task):
    def apply_async(self, args=None, kwargs=None, task_id=None, **options):
        return super().apply_async(args, {"tenant": "a"}, task_id="its-own", **options)

class Refusing(Task):
    def apply_async(self, *args, **options): raise RuntimeError("redis://:hush@h/ says no")

class Computed(Task):
    queue = property(lambda self: act("property") or "computed")

def router(name, args, kwargs, options, task=None):
    return act("router") or {"queue": "routed"}

register("own", lambda body: act("serializer") or json.dumps(body), json.loads, "application/x-own")
app = Celery("shop", broker=os.getenv("BROKER", "memory://"), backend=os.getenv("BACKEND"))
names = "plain once tenant refusing computed signalled routed serialized".split()
app.conf.task_routes = [{name: {"queue": "mapped"} for name in names if name != "routed"}, router]
app.conf.beat_schedule = {name: {"task": name, "schedule": 5} for name in names}
app.conf.beat_schedule["lazy"] = {
    "task": "plain", "schedule": 5, "options": {"priority": 3},
    "args": [BeatLazyFunc(lambda: act("lazy") or datetime.date(2027, 1, 2))],
}

def run(*args): pass
for name, options in {
    "plain": {}, "signalled": {}, "routed": {}, "serialized": {"serializer": "own"},
    "once": {"base": Once}, "refusing": {"base": Refusing}, "computed": {"base": Computed},
}.items():
    app.task(run, name=name, **options)

@app.task(name="tenant", base=Tenant)
def tenant(tenant): pass

@signals.before_task_publish.connect(sender="signalled")
def stamp(headers, **_): headers["stamp"] = act("signal") or "stamped"
"""

#: As tracing libraries do it.
WRAPPED = """
def wrap(owner, name):
    wrapped = getattr(owner, name)
    @functools.wraps(wrapped)
    def wrapper(*args, **options): return act("wrapper") or wrapped(*args, **options)
    setattr(owner, name, wrapper)
wrap(Task, "apply_async"), wrap(Celery, "send_task"), wrap(kombu.Producer, "publish")
"""


@pytest.fixture
def acts(tmp_path):
    """Return a function that returns what the application did since it was called last."""

    def read():
        path = tmp_path / "acts"
        lines = path.read_text().splitlines() if path.exists() else []
        path.unlink(missing_ok=True)
        return [json.loads(line) for line in lines]

    return read


def run_of(entry):
    plan = plan_of(entry.message)
    task = TaskRequest(id="run", name=entry.task, arguments=entry.arguments)
    return RunRequest(task=task, headers='{"cyme_due": 5}', entry=plan.entry, options=plan.options)


def test_hooks_are_found_and_not_run(load, acts):
    shop = load(SHOP)
    entries = entries_of(beat(shop))
    del entries["celery.backend_cleanup"]
    found = {name: (plan_of(it.message).hook, has_body(it.message)) for name, it in entries.items()}
    assert found == {
        "plain": ("", True),
        "once": ("Once overrides apply_async", True),
        "tenant": ("Tenant overrides apply_async", False),
        "refusing": ("Refusing overrides apply_async", True),
        "computed": ("the task computes its queue", False),
        "signalled": ("stamp receives before_task_publish", True),
        "routed": ("a function in task_routes chooses the queue", False),
        "serialized": ("the serializer own is the application's own", False),
        "lazy": ("its arguments are computed for each run", False),
    }
    names = [name for name in entries if name != "lazy"]
    prepared = shop.prepare([TaskRequest(id="", name=name) for name in names], timeout_s=60)
    assert [plan_of(each.message).hook for each in prepared] == [found[name][0] for name in names]
    assert acts() == []


def test_a_wrapper_around_celery_is_a_hook_too(load, acts):
    plain = entries_of(beat(load(SHOP + WRAPPED)))["plain"]
    assert plan_of(plain.message).hook == "a library wraps Task.apply_async"
    assert prepared_task_of(plain.message).routing_key == "mapped", "for branches without plans"
    assert acts() == []


@pytest.mark.parametrize("backend", ["redis://{}/1", "rpc://", "file://results"])
def test_a_dry_run_opens_no_connection_and_writes_no_file(load, tmp_path, backend, monkeypatch):
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        shop = load(SHOP, BROKER=f"redis://{address}/0", BACKEND=backend.format(address))
        assert not any(each.why for each in beat(shop, is_dry_run=True).entries)
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
    assert [each.name for each in tmp_path.iterdir()] == ["shop.py"]


def test_a_task_is_sent_once_and_the_answer_reports_whether_it_was(load, acts):
    shop = load(SHOP)

    def send(name):
        return shop.send(TaskRequest(id="t", name=name), timeout_s=60)

    assert send("once").id == "t"
    lock, message = acts()
    assert (lock, message["id"]) == ("lock", "t")
    again = send("once")
    assert (again.id, again.is_declined, acts()) == ("", True, ["lock"])
    assert send("tenant").id == acts()[0]["id"] == "its-own"
    refused = send("refusing")
    assert (refused.id, refused.is_declined) == ("", False)
    assert refused.why == "apply_async raised RuntimeError: redis://:********@h/ says no"


def test_each_run_goes_through_the_hooks_as_from_beat(load, acts):
    shop = load(SHOP)
    entries = entries_of(beat(shop))

    def sent(name):
        assert shop.send_run(run_of(entries[name]), timeout_s=60).id == "run"
        *hooks, message = acts()
        assert (message["cyme_due"], message["celery_beat_task"]) == (5, True)
        return hooks, message

    for _ in range(2):
        hooks, message = sent("signalled")
        assert (hooks, message["stamp"]) == (["signal"], "stamped")
        hooks, message = sent("routed")
        assert (hooks, message["queue"]) == (["router"], "routed")
        hooks, message = sent("lazy")
        assert (hooks, message["argsrepr"]) == (["lazy"], "[datetime.date(2027, 1, 2)]")
        assert sent("serialized")[0] == ["serializer"]
    assert sent("celery.backend_cleanup")[1]["expires"]


def test_new_code_replaces_a_resident_application_only_if_it_loads(load, acts, request):
    source = load(SHOP)._source
    clock = SystemClock()
    resident = ResidentApplication(
        lambda own_source: ApplicationTasks(own_source, Interpreter(Path("/"), {}), clock), clock
    )
    request.addfinalizer(resident.stop)
    first = resident.updated(source, 1, 60)
    load("import missing")
    assert resident.updated(source, 2, 60) is first
    assert first.send(TaskRequest(id="t", name="plain"), timeout_s=60).id == "t"
    load(SHOP)
    assert resident.loaded(source, 3, 60) is first, "a run does not wait for new code"
    second = resident.updated(source, 3, 60)
    assert (second.is_loaded, first.is_loaded) == (True, False)
    second.close()
    load("import missing")
    with pytest.raises(BrokerUnavailable, match="No module named 'missing'"):
        resident.loaded(source, 4, 60)


@pytest.mark.long
def test_an_interpreter_that_ends_while_it_sends_is_not_asked_again(load, acts):
    shop = load(SHOP + "signals.after_task_publish.connect(lambda **_: os._exit(1), weak=False)")
    with pytest.raises(BrokerUnavailable, match="could not confirm that it sent the task"):
        shop.send(TaskRequest(id="t", name="plain"), timeout_s=60)
    assert [each["id"] for each in acts()] == ["t"]


@pytest.mark.long
def test_a_resident_application_goes_on_loading_when_its_caller_has_no_more_time(
    load, acts, request
):
    source, clock = load(SHOP + "act('loaded')\nimport time; time.sleep(1)")._source, SystemClock()
    resident = ResidentApplication(
        lambda own_source: ApplicationTasks(own_source, Interpreter(Path("/"), {}), clock), clock
    )
    request.addfinalizer(resident.stop)
    with pytest.raises(BrokerUnavailable, match=STILL_LOADING):
        resident.loaded(source, 1, 0.1)
    assert resident.loaded(source, 1, 60).is_loaded
    assert acts() == ["loaded"]


@pytest.mark.long
def test_an_urgent_caller_gets_the_earlier_code_while_new_code_loads(load, request, monkeypatch):
    code = "import os, time\nwhile os.path.exists('slow'): time.sleep(0.05)\n"
    source, clock = load(SHOP + code)._source, SystemClock()
    resident = ResidentApplication(
        lambda own_source: ApplicationTasks(own_source, Interpreter(Path("/"), {}), clock), clock
    )
    request.addfinalizer(resident.stop)
    earlier = resident.updated(source, 1, 60)
    (slow := Path(source.workdir, "slow")).touch()
    monkeypatch.setattr("cyme.brokers.tasks.resident.BRIEF_S", 0.1)
    for _ in range(2):
        assert resident.updated(source, 2, 3600, is_urgent=True) is earlier
    slow.unlink()
    eventually(lambda: resident.updated(source, 2, 60, is_urgent=True) is not earlier, 60)


@pytest.mark.long
def test_a_row_of_django_is_sent_through_the_hooks_with_its_own_options(load, django, acts):
    day = json.dumps([{"__type__": "date", "__value__": "2027-01-02"}])
    row = {"name": "row", "task": "once", "args": day, "queue": "rows", "headers": '{"a": 1}'}
    django(f"{ROWS}Row.objects.create(interval=five, expire_seconds=60, **{row})")
    shop = load(DJANGO + SHOP)
    entry = entries_of(beat(shop))["row"]
    assert acts() == []
    assert shop.send_run(run_of(entry), timeout_s=60).id == "run"
    lock, message = acts()
    assert (lock, message["queue"], message["a"]) == ("lock", "rows", 1)
    assert message["argsrepr"] == "[datetime.date(2027, 1, 2)]"
    assert (message["periodic_task_name"], bool(message["expires"])) == ("row", True)


def test_an_application_behind_current_app_has_the_same_entries(load):
    entries = entries_of(beat(load(SHOP + "from celery import current_app as app\n")))
    assert not [each.why for each in entries.values() if each.why]
    assert has_body(entries["plain"].message)
    assert not plan_of(entries["plain"].message).hook
