"""What real workers report about their tasks, seen from any branch, also when a branch dies."""

import json
from http.client import HTTPException
from threading import Event, Thread

import pytest
from celery import Celery

from tests.system.branches import free_port
from tests.system.clusters import know_each_other
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

LISTENS = "listening to the events of workers"

#: A branch is declared failed within this, in seconds, also where the machine is busy.
FAILED_S = 40.0


class Stream:
    """Follows the events of tasks at a branch."""

    def __init__(self, branch):
        self.events = []
        self._connection = branch.connection()
        self._connection.request("GET", "/events/?tasks=1&kind=task.*")
        self._response = self._connection.getresponse()
        assert self._response.status == 200
        Thread(target=self._read, daemon=True).start()

    def _read(self):
        try:
            for line in self._response:
                if line.startswith(b'data: {"id"'):
                    self.events.append(json.loads(line[len("data: ") :]))
        except (OSError, HTTPException, ValueError, AttributeError):
            return  # the branch is gone, or the test is over

    def of(self, uuid):
        """Return what happened to a task."""
        return [each["kind"] for each in self.events if each["data"]["uuid"] == uuid]

    def close(self):
        self._connection.close()


def queue_url(branch, url):
    reply = branch.ask("GET", f"/foo/queue/q/{url}")
    assert reply.status == 202, reply.body
    return str(reply.member("uuid"))


def tasks(branch, query=""):
    found = branch.get(f"/cluster/tasks/?app=foo{query}")
    assert isinstance(found, list)
    return found


def states(branch):
    return {each["uuid"]: each["state"] for each in tasks(branch)}


def totals(branch):
    found = branch.member("/cluster/vitals/", "tasks")
    assert isinstance(found, dict)
    return found["succeeded"], found["failed"]


@pytest.mark.long
@pytest.mark.feature("tasks")
def test_how_tasks_go_is_seen_on_every_branch_and_after_the_collector_died(start_branch, target):
    first, second = start_branch(name="branch1"), start_branch(name="branch2")
    know_each_other([first, second])
    first.put("/foo/")
    first.put("/foo/queues/q/")
    first.put("/foo/instances/w1/", branch="branch1", queues="q")
    first.running("foo", "w1")
    eventually(lambda: LISTENS in first.log.read_text())
    stream = Stream(second)
    good = [queue_url(branch, f"{target.url}/ok?token=hush") for branch in (first, second)]
    bad = queue_url(second, f"http://me:hush@127.0.0.1:{free_port()}/nobody?token=hush")
    expected = {**dict.fromkeys(good, "SUCCESS"), bad: "FAILURE"}
    for branch in (first, second):
        eventually(lambda branch=branch: states(branch) == expected)  # type: ignore[misc]
        eventually(lambda branch=branch: totals(branch) == (2, 1))  # type: ignore[misc]

    (failed,) = tasks(second, "&state=failure")
    assert (failed["uuid"], failed["instance"], failed["queue"]) == (bad, "w1", "q")
    assert failed["exception"].startswith("WebhookFailed(")
    assert failed["url"].endswith("/nobody")

    def listed_like_its_details():
        # A late event may change the task between the two requests.
        (listed,) = tasks(second, f"&q={good[0]}")
        return listed if listed.items() < second.get(f"/cluster/tasks/{good[0]}/").items() else None

    seen = eventually(listed_like_its_details)
    assert (seen["name"], seen["worker"]) == ("cyme.tasks.webhook", "w1@branch1")
    assert "hush" not in json.dumps(tasks(first))

    # Who begins to watch is seen by the collector within a second.
    sent = []

    def is_streamed():
        sent.append(queue_url(second, f"{target.url}/again"))
        eventually(lambda: states(second).get(sent[-1]) == "SUCCESS")
        # The stream may be behind the states, so an earlier task counts too.
        whole = {"task.received", "task.started", "task.succeeded"}
        return any(set(stream.of(uuid)) >= whole for uuid in sent)

    eventually(is_streamed)
    assert "hush" not in json.dumps(stream.events)
    stream.close()

    first.kill()
    before = second.log.read_text().count(LISTENS)
    eventually(lambda: second.log.read_text().count(LISTENS) > before, FAILED_S)
    uuid = queue_url(second, f"{target.url}/after")
    eventually(lambda: states(second).get(uuid) == "SUCCESS")


@pytest.mark.long
def test_a_new_url_of_the_broker_loses_no_event_and_doubles_none(start_branch, broker_url):
    branch = start_branch()
    branch.put("/foo/", broker=broker_url)
    eventually(lambda: LISTENS in branch.log.read_text())
    missing, sent, is_over = branch.get("/cluster/tasks/missing/"), [], Event()

    def fail_tasks():
        celery = Celery(broker=broker_url, set_as_current=False)
        with celery, celery.events.default_dispatcher("plain@host") as events:
            while not is_over.wait(0.005):
                sent.append(f"task-{len(sent)}")
                events.send("task-received", uuid=sent[-1], name="report")
                events.send("task-failed", uuid=sent[-1], exception="KeyError()")

    failing = Thread(target=fail_tasks, daemon=True)
    failing.start()
    try:
        for number in range(2, 5):
            branch.put("/foo/", broker=";".join([broker_url] * number))  # a list for failover
            eventually(lambda count=number: branch.log.read_text().count(LISTENS) == count)
    finally:
        is_over.set()
        failing.join()
    eventually(lambda: branch.member("/cluster/tasks/count/?name=report", "count") == len(sent))
    eventually(lambda: totals(branch) == (0, len(sent)))
    assert branch.get("/cluster/tasks/missing/") == missing
