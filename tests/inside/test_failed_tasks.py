"""Workers keep the messages of tasks that fail for good, and of no others."""

from types import SimpleNamespace

import celery
import pytest
from celery.worker import request as worker_request
from kombu import Message

from cyme.brokers.tasks.failed_tasks import failed_tasks as reading
from cyme.inside.worker import failed_tasks
from cyme.inside.worker.life.lifecycle import Life
from cyme.models.records import Broker
from tests.brokers.tasks.ground import Worker, queue, running, unique
from tests.doubles import double
from tests.inside.installing import install
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [
    pytest.mark.slow,
    pytest.mark.rabbitmq,
    pytest.mark.redis,
]

USERS_APP = """
import os, time
from celery import Celery
from celery.exceptions import Ignore, Reject
app = Celery("theirs")
app.conf.update(accept_content=["json", "pickle"], result_backend="disabled://")

@app.task(bind=True)
def end(self, how, *_):
    if how == "fail":
        raise ValueError("no")
    if how == "retry":
        self.retry(countdown=0.1, max_retries=1, exc=ValueError("no"))
    if how == "ignore":
        raise Ignore()
    if how == "reject":
        raise Reject("no", requeue=False)
    if how == "die":
        os._exit(3)
    if how == "hang":
        time.sleep(60)
"""


def kept(url):
    """Return the ids of the tasks that are kept at a broker."""
    with reading(Broker(url), "test") as tasks:
        return {task.id for task in tasks}


def forget(url):
    with reading(Broker(url), "test") as tasks:
        for task in tasks:
            tasks.drop(task)


@pytest.mark.parametrize(
    ("broker", "pool"),
    [
        ("rabbitmq", "prefork"),
        soak("rabbitmq", "solo"),
        ("redis", "threads"),
        soak("redis", "gevent"),
    ],
)
@pytest.mark.long
def test_what_fails_for_good_is_kept_as_it_was_sent(request, broker, pool, tmp_path):
    broker_url = request.getfixturevalue(f"{broker}_url")
    forget(broker_url)
    app = celery.Celery(broker=broker_url, set_as_current=False)
    to = queue(unique("q"))

    def send(how, *more, **options):
        return app.send_task("theirs.end", (how, *more), queue=to.name, **options).id

    (tmp_path / "theirs.py").write_text(USERS_APP)
    worker = Worker(
        broker_url,
        tmp_path,
        [to],
        app="theirs",
        include="cyme.tasks",
        env={"C_FORCE_ROOT": "1"},
        events=True,
        pool=pool,
    )
    with running(worker):
        for how in ("ignore", "reject", "work"):
            send(how)
        plain = send("fail", "ä")
        pickled = send("fail", {1, 2}, serializer="pickle", compression="gzip")
        retried = send("retry")
        wanted = {plain, pickled, retried}
        if pool == "prefork":
            wanted |= {send("die"), send("hang", time_limit=1)}
        eventually(lambda: kept(broker_url) >= wanted, 30)
        # A pool that has lost processes takes a while to run tasks again.
        again = () if pool == "prefork" else (plain, pickled)
        with reading(Broker(broker_url), "test") as tasks:
            found = {task.id: task for task in tasks}
            assert found.keys() == wanted, worker.log.read_text()
            for uuid in again:
                tasks.send(found[uuid])
            tasks.settle()
        for uuid in again:
            line = f"[{uuid}] raised unexpected: ValueError"
            eventually(lambda line=line: worker.log.read_text().count(line) == 2)
    assert "kept" not in worker.log.read_text()


@pytest.mark.parametrize(
    ("env", "own", "is_kept"),
    [("1", None, True), ("0", None, False), ("1", False, False), ("0", True, True)],
)
def test_the_branch_and_the_application_can_switch_it_off(monkeypatch, env, own, is_kept):
    monkeypatch.setattr(worker_request, "Request", type("Request", (worker_request.Request,), {}))
    monkeypatch.setenv("CYME_KEEP_FAILED_TASKS", env)
    app = celery.Celery(set_as_current=False)
    if own is not None:
        app.conf.cyme_keep_failed_tasks = own
    assert ("task-failed" in install(failed_tasks, app).events) is is_kept


def test_a_fault_is_logged_once_and_harms_nobody(caplog, monkeypatch):
    app = celery.Celery(broker="memory://", set_as_current=False)
    keeper = failed_tasks.FailedTaskKeeper(SimpleNamespace(app=app), Life())
    tried = []
    monkeypatch.setattr(keeper, "_keep", lambda task_id, *_: tried.append(task_id) or 1 / 0)
    requests = [
        SimpleNamespace(id=number, message=double(Message, payload=())) for number in range(3)
    ]
    keeper.keep(requests[0])
    keeper.keep(requests[1])
    keeper.keep(requests[2])
    keeper.keep(requests[2])
    assert tried == [0, 1, 2]
    assert len(caplog.records) == 1
