"""An application's own interpreter sends its tasks and reads their results, as it is set up."""

import os
import signal
import subprocess
import sys

import kombu
import pytest

from cyme.brokers.tasks import application
from cyme.brokers.tasks.outcomes import outcome_of
from cyme.errors import BrokerUnavailable, InvalidRequest
from cyme.models.tasks import TaskOutcome, TaskRequest, TaskState

APPLICATION = """
import os
from celery import Celery
print("a line that is no answer")
assert "CYME_BROKER" not in os.environ
app = Celery("shop", backend=os.environ.get("BACKEND"), broker=os.environ.get("BROKER"))
app.conf.update(
    task_serializer="pickle",
    task_routes={"shop.add": {"queue": "sums"}},
    task_always_eager=True,
    task_queue_max_priority=9,
    result_serializer=os.environ.get("SERIALIZER", "json"),
    result_accept_content=[os.environ.get("ACCEPTS") or os.environ.get("SERIALIZER", "json")],
)

@app.task(priority=7)
def add(x, y): raise SystemExit("it ran here")

@app.task(acks_late=True)
def late(): pass
"""

RESULTS = """
backend.mark_as_done("done", {"sum": 3})
backend.mark_as_failure("failed", ValueError("no luck"), traceback="Traceback ...")
backend.mark_as_started("begun")
"""


@pytest.fixture
def keep(tmp_path):
    """Return what has the application write results into its backend, as it would itself."""

    def run(code, **env):
        program = f"import shop; backend = shop.app.backend\n{code}"
        env = {"BACKEND": f"file://{tmp_path}/results", **env}
        subprocess.run([sys.executable, "-c", program], cwd=tmp_path, env=env, check=True)

    return run


@pytest.fixture
def shop(load, tmp_path):
    (tmp_path / "results").mkdir()
    return load(APPLICATION, BACKEND=f"file://{tmp_path}/results")


def outcomes(shop, *task_ids):
    return {each: outcome_of(stored) for each, stored in shop.poll(task_ids).items()}


def request(name="shop.add", arguments="[[1, 2], {}]", **more):
    return TaskRequest(id="t1", name=name, arguments=arguments, **more)


# --- results -------------------------------------------------------------------------------------


def test_reads_what_the_application_keeps(shop, keep):
    keep(RESULTS)
    found = outcomes(shop, "done", "failed", "begun", "unknown")
    assert found.pop("begun").state is TaskState.STARTED
    assert found == {
        "done": TaskOutcome(state=TaskState.SUCCESS, result={"sum": 3}),
        "failed": TaskOutcome(
            state=TaskState.FAILURE,
            result={"exc_type": "ValueError", "exc_message": "no luck"},
            traceback="Traceback ...",
        ),
    }


@pytest.mark.long
def test_reports_what_json_has_no_form_for_as_text(shop, keep, load):
    load(APPLICATION)
    keep(
        "from datetime import date\n"
        'backend.mark_as_done("a", {"day": date(2026, 1, 2), "set": {1}, "raw": b"x"})\n'
        'backend.mark_as_done("b", {(1, 2): 3})\n',
        SERIALIZER="pickle",
    )
    env = dict(shop._source.env)
    found = outcomes(load(APPLICATION, SERIALIZER="pickle", **env), "a", "b")
    assert found["a"].result == {"day": "2026-01-02", "set": [1], "raw": "x"}
    assert found["b"].result == "{(1, 2): 3}"
    # One that the application does not accept is the failure of its task alone.
    keep('backend.mark_as_done("fine", 1)')
    found = outcomes(shop, "a", "fine")
    assert found["fine"].result == 1
    assert found["a"].state is TaskState.FAILURE
    assert "ResultUnreadable" in str(found["a"].result)


@pytest.mark.long
def test_a_program_that_has_ended_is_started_again(shop, keep):
    keep(RESULTS)
    assert outcomes(shop, "done")
    first = shop._process.program
    os.kill(first.pid, signal.SIGKILL)  # not waited for: that it ended shows when it is asked
    assert outcomes(shop, "done")
    assert shop._process.program.pid != first.pid


@pytest.mark.parametrize(
    ("backend", "note"),
    [("rpc://", "returns results to the sender"), ("disabled://", "no result_backend")],
)
def test_explains_why_no_result_can_be_read(load, backend, note):
    results = load(APPLICATION, BACKEND=backend).results
    for outcome in (results.outcome("a", timeout_s=30), results.wait("a", timeout_s=30)):
        assert outcome.state is TaskState.PENDING
        assert note in outcome.note


@pytest.mark.long
@pytest.mark.parametrize(
    ("program", "why"),
    [
        ("import nothing_like_it", "No module named 'nothing_like_it'"),
        ("raise SystemExit('no DJANGO_SETTINGS_MODULE')", "no DJANGO_SETTINGS_MODULE"),
        ("raise OSError('redis://:hush@h:1/ is away')", r"redis://:\*+@h:1/ is away"),
        ("import os; os._exit(3)", "ended without a word"),
    ],
)
def test_an_application_that_cannot_be_loaded_explains_why(load, program, why):
    shop = load(program)
    with pytest.raises(
        BrokerUnavailable, match=f"of the application 'shop' cannot be read: .*{why}"
    ):
        shop.results.outcome("a", timeout_s=30)
    with pytest.raises(BrokerUnavailable, match=f"'shop' could not send the task: .*{why}"):
        shop.send(request(), timeout_s=30)


def test_loading_goes_on_after_the_request_that_began_it(load, tmp_path):
    slow = """
import os, time
open("loads", "a").write("once ")
while not os.path.exists("go"):
    time.sleep(0.05)
"""
    shop = load(slow + APPLICATION, BROKER="memory://")
    for _ in range(2):
        with pytest.raises(BrokerUnavailable, match="still being loaded") as caught:
            shop.send(request(), timeout_s=0.1)
        assert [each.action for each in caught.value.remedies] == ["repeat", "await-load"]
    assert not shop.is_loaded
    first = shop._process
    (tmp_path / "go").touch()
    assert shop.send(request(), timeout_s=60).id == "t1"
    assert (shop._process, (tmp_path / "loads").read_text()) == (first, "once ")


@pytest.mark.long
def test_an_application_that_loads_for_ever_is_given_up(load, monkeypatch):
    monkeypatch.setattr(application, "APPLICATION_REPLY_TIMEOUT_S", 0.5)
    monkeypatch.setattr(application, "LOAD_S_MAX", 0.2)
    shop = load("import time; time.sleep(99)")
    with pytest.raises(RuntimeError, match=r"not load within 0.2 s"):
        shop.poll(["a"])
    assert shop._process is None


# --- tasks ---------------------------------------------------------------------------------------


@pytest.mark.long
def test_reports_which_tasks_are_acknowledged_late(shop, load):
    names = {"shop.add", "shop.late", "shop.unknown"}
    assert shop.late_tasks(names) == {"shop.late"}
    all_late = load(APPLICATION, settings=("task_acks_late=(bool)true",))
    assert all_late.late_tasks(names) == {"shop.add", "shop.late"}


@pytest.mark.redis
def test_settings_of_the_application_and_of_the_task_hold(load, redis_url):
    load(APPLICATION, BROKER=redis_url).send(request(expires=4e9), timeout_s=60)
    with kombu.Connection(redis_url) as connection:
        message = kombu.Queue("sums", channel=connection.default_channel).get(no_ack=True)
    assert message.headers["id"] == "t1"
    assert message.headers["expires"].startswith("2096-")
    assert message.content_type == "application/x-python-serialize"
    assert message.properties["priority"] == 7


def test_what_the_task_does_not_take_is_refused(shop):
    with pytest.raises(InvalidRequest, match=r"args: add\(\) missing 1 required"):
        shop.send(request(arguments="[[1], {}]"), timeout_s=60)
    with pytest.raises(
        InvalidRequest, match=r"name: the application has no such task; did you mean shop\.add"
    ):
        shop.send(request("shop.tasks.add"), timeout_s=60)
    with (
        shop._turn,
        pytest.raises(BrokerUnavailable, match="not report what it sends: it is still"),
    ):
        shop.beat_schedule("", is_new=True, is_dry_run=False, timeout_s=0.0)


@pytest.mark.long
def test_the_entries_of_beat_are_read_without_a_load_while_the_code_is_unchanged(load, tmp_path):
    shop = load('open("loads", "a").write("x")' + APPLICATION, BROKER="memory://")

    def loads():
        shop.beat_schedule("", is_new=True, is_dry_run=True, timeout_s=60)
        return len((tmp_path / "loads").read_text())

    assert (loads(), loads()) == (1, 1)
    os.utime(tmp_path / "shop.py", (1, 1))
    assert loads() == 2


def test_a_result_is_not_reported_as_unreadable_while_the_application_loads(load):
    with pytest.raises(BrokerUnavailable, match="still being loaded"):
        load("import time; time.sleep(99)").results.outcome("a", timeout_s=0.5)
