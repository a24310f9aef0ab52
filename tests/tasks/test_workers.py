"""The task runs in real workers: in every pool, in Cyme's application and in the user's."""

import time

import celery
import pytest

from cyme.models.tasks import TaskState
from tests.brokers.tasks.ground import Gateway, Worker, queue, running, unique
from tests.system.marks import soak
from tests.system.target import http_target

pytestmark = [
    pytest.mark.slow,
    pytest.mark.rabbitmq,
    pytest.mark.redis,
]

USERS_APP = """
from celery import Celery
app = Celery("theirs")
app.conf.task_ignore_result = True
"""


@pytest.fixture
def target():
    with http_target() as target:
        yield target


@pytest.fixture
def gateway(rabbitmq_url):
    gateway = Gateway(rabbitmq_url)
    yield gateway
    gateway.stop()


# That of threads runs the tasks in the tests of the gateway.
@pytest.mark.parametrize("pool", ["prefork", soak("solo"), soak("gevent"), soak("eventlet")])
@pytest.mark.long
def test_every_other_pool_requests_urls_and_consumes_from_declared_queues(
    gateway, rabbitmq_url, target, tmp_path, pool
):
    plain = queue(unique("plain"))
    topic = queue(unique("topic"), exchange=unique("x"), exchange_type="topic", routing_key="a.#")
    with running(Worker(rabbitmq_url, tmp_path, [plain, topic], pool=pool)) as worker:
        refused = gateway.send(plain, "http://127.0.0.1:1/?token=hu%2Fsh", timeout_s=5.0, retries=1)
        for to in (plain, topic):
            task_id = gateway.send(to, f"{target.url}/{pool}?token=hu%2Fsh", "POST", body=b"\xff")
            outcome = gateway.wait(task_id)
            assert outcome.state is TaskState.SUCCESS, worker.log.read_text()
            assert "?token=hu%2Fsh" in repr(outcome.result)
        assert gateway.wait(refused).state is TaskState.FAILURE
        assert "hu%2Fsh" not in repr(gateway.wait(refused))
        log = worker.log.read_text()
        assert "{'status_code': 200" in log
        assert "hu%2Fsh" not in log
    assert {(seen.target, seen.body) for seen in target.seen} == {
        (f"/{pool}?token=hu%2Fsh", b"\xff")
    }


@pytest.mark.long
def test_the_users_application_stays_itself(gateway, rabbitmq_url, redis_url, target, tmp_path):
    (tmp_path / "theirs.py").write_text(USERS_APP)
    plain = queue(unique("plain"))
    env = {"CELERY_RESULT_BACKEND": redis_url}
    worker = Worker(
        rabbitmq_url, tmp_path, [plain], app="theirs", include="cyme.tasks", pool="prefork", env=env
    )
    gateway.result_backend = redis_url
    with running(worker):
        outcome = gateway.wait(gateway.send(plain, target.url))
        assert outcome.state is TaskState.SUCCESS
    text = worker.log.read_text()
    assert "app:         theirs" in text
    assert "cyme.tasks.webhook" in text


@pytest.fixture
def theirs():
    """Yield an application that is the current one for the time being."""
    before = celery.current_app._get_current_object()
    theirs = celery.Celery("theirs", set_as_current=False)
    theirs.set_current()
    yield theirs
    before.set_current()


def test_importing_the_tasks_changes_no_application(theirs):
    from cyme import tasks  # noqa: PLC0415 - that it changes nothing is what is tested

    assert celery.current_app.main == "theirs"
    assert tasks.app.main == "cyme"
    theirs.finalize()
    assert "cyme.tasks.webhook" in theirs.tasks


SLOW_APP = """
import time
from celery import Celery
app = Celery("slow")
app.conf.update(worker_send_task_events=True, task_ignore_result=True)

@app.task(name="nap")
def nap(seconds):
    time.sleep(seconds)
"""


def events_of(url, place, pool, naps, on_event=lambda worker, kinds: None):
    """Return the events of tasks until the first task has ended, each with its time."""
    (place / "slow.py").write_text(SLOW_APP)
    plain, events = queue(unique("plain")), []
    caller = celery.Celery(broker=url, set_as_current=False)
    worker = Worker(url, place, [plain], app="slow", include="cyme.tasks", pool=pool)

    def send(*_, **__):
        for seconds in naps:
            caller.send_task("nap", (seconds,), queue=plain.name)

    def note(event):
        if event["type"].startswith("task-"):
            events.append((event["type"], time.monotonic()))
            on_event(worker, [kind for kind, _ in events])
        receiver.should_stop = event["type"] == "task-succeeded"

    with running(worker), caller.connection() as connection:
        receiver = caller.events.Receiver(connection, handlers={"*": note})
        receiver.on_consume_ready = send
        receiver.capture(limit=None, timeout=20, wakeup=False)
    return events


@pytest.mark.long
def test_a_solo_worker_reports_a_task_while_it_runs_it(rabbitmq_url, tmp_path):
    events = events_of(rabbitmq_url, tmp_path, "solo", naps=[5])
    assert [kind for kind, _ in events] == ["task-received", "task-started", "task-succeeded"]
    assert events[2][1] - events[1][1] > 2.0, "it is not reported with the end"


@pytest.mark.long
def test_a_worker_that_stops_reports_each_task_as_it_ends(rabbitmq_url, tmp_path):
    def stop_once_both_run(worker, kinds):
        if kinds[-1] == "task-started" and kinds.count("task-started") == 2:
            worker.process.terminate()

    events = events_of(rabbitmq_url, tmp_path, "prefork", [2, 8], stop_once_both_run)
    started = next(at for kind, at in events if kind == "task-started")
    assert events[-1][0] == "task-succeeded"
    assert events[-1][1] - started < 6.0, "it is not reported when the other one ends"
