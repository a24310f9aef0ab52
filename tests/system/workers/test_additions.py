"""Commands name what Cyme cannot do for a worker or a task, and a project's own parts decide."""

import pytest
from celery import Celery

from cyme.cli.exits import Exit
from tests.inside import later_celery
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(240)]

#: A task that collects its messages as celery-batches does, and an autoscaler with its own limit.
OWN_PARTS = """
from celery import Task
from celery.worker.autoscale import Autoscaler

class Collecting(Task):
    def Strategy(self, task, app, consumer):
        taken = []
        def take(message, *_):
            from celery import signals, worker
            taken.append(worker.request.Request(message, app=app, task=task))
            signals.task_received.send(sender=consumer, request=taken[-1])  # as celery-batches
            note("taken", message.payload[0][0])
        return take

@app.task(name="post.bundle", base=Collecting)
def bundle(label):
    pass

def run_batch(label):
    sort(label)

class Batching(Task):
    def Strategy(self, task, app, consumer):
        return lambda message, *_: consumer.pool.apply_async(run_batch, tuple(message.payload[0]))

@app.task(name="post.batch", base=Batching)
def batch(label):
    pass

class Generous(Autoscaler):
    def maybe_scale(self, req=None):
        self.max_concurrency = 3
        super().maybe_scale(req)

app.conf.worker_autoscaler = "post:Generous"
"""

PICKLING = """
app.conf.update(task_serializer="pickle", accept_content=["json", "pickle"])
"""


@pytest.mark.soak
def test_commands_name_the_additions_that_a_worker_lacks(open_post, tmp_path):
    later = later_celery.without("_limit_post_eta", tmp_path)
    post = open_post(env={"PYTHONPATH": later}, disabled_additions=["limits", "failed-tasks"])
    lack = "the addition cancel is missing (celery.worker.consumer.consumer has no _limit_post_eta)"

    assert lack in post.cyme("describe app post")
    why = post.cyme("why", code=1)
    assert "w1 runs tasks without Cyme's addition cancel." in why
    assert lack in why
    assert lack in post.cyme(f"cancel {post.send('mail', 'later', countdown=3600)}")
    assert "In w1, the addition limits is missing (disabled_additions names it)" in post.cyme(
        "limit post.mail -a post --at-once 1"
    )
    failed = post.send("weigh", "parcel")
    eventually(lambda: post.tasks("state=FAILURE"), 30)
    assert "the addition failed-tasks is missing" in post.cyme(
        f"retry {failed}", code=Exit.CONFLICT
    )
    assert "the addition failed-tasks is missing" in post.cyme(
        "retry -a post --since 1h --yes", code=Exit.FAILED
    )

    command = "set app post disabled_additions=cancel,failed-tasks,limits"
    assert command in why
    before = post.branch.main_pid("post", "w1")
    post.cyme(command)
    eventually(lambda: post.branch.running("post", "w1")["pids"][0] != before, 60)
    assert "w1 runs without the addition cancel, failed-tasks and limits" in post.cyme("why w1")


@pytest.mark.soak
@pytest.mark.parametrize("name", ["_to_keys", "_keys"])
def test_an_application_with_a_namespace_runs_without_a_private_name(open_post, tmp_path, name):
    code = 'app.config_from_object({"CELERY_WORKER_CONCURRENCY": 2}, namespace="CELERY")'
    post = open_post(code=code, env={"PYTHONPATH": later_celery.without(name, tmp_path)})
    post.send("mail", "hello")
    assert eventually(lambda: post.runs("mail"), 30) == ["hello"]
    assert post.branch.instance("post", "w1")["max_concurrency"] == 2


@pytest.mark.soak
def test_a_task_with_its_own_strategy_is_cancelled_or_named(open_post):
    post = open_post(code=OWN_PARTS)
    assert "has its own Strategy" in post.cyme("limit post.bundle -a post --at-once 1")

    with post.stopped():
        waiting = post.send("bundle", "waiting")
        assert post.cyme(f"cancel {waiting}").startswith(f"The task {waiting} is cancelled.")
    taken = post.send("bundle", "taken")
    assert eventually(lambda: post.runs("taken"), 30) == ["taken"]
    eventually(lambda: [each["uuid"] for each in post.tasks("state=REVOKED")] == [waiting], 30)

    refusal = "Not cancelled: 1 task on w1@branch1. The task's own Strategy had taken the message"
    assert refusal in post.cyme("cancel -a post --name post.bundle --yes", code=Exit.PARTLY)
    assert f"may still run. {refusal}" in post.cyme(f"cancel {taken}", code=Exit.PARTLY)
    assert post.app.AsyncResult(taken).state == "PENDING"


@pytest.mark.soak
def test_the_pool_grows_for_the_jobs_of_a_strategy(open_post):
    post = open_post(
        code=OWN_PARTS.replace("post:Generous", "celery.worker.autoscale:Autoscaler"),
        max_concurrency=3,
    )
    for label in "abc":
        post.send("batch", label)
    eventually(lambda: len(post.runs("sort")) == 3, 25)


@pytest.mark.soak
def test_an_autoscaler_that_raises_its_own_limit_is_not_set_back(open_post):
    post = open_post(code=OWN_PARTS, max_concurrency=2)
    for label in "abc":
        post.send("sort", label)
    eventually(lambda: len(post.runs("sort")) == 3, 30)
    post.branch.put("/post/instances/w1/", max_concurrency=5)
    log = post.branch.workers_directory / "w1" / "worker.log"
    inspect = post.app.control.inspect(["w1@branch1"], timeout=10, limit=1)
    eventually(lambda: inspect.stats()["w1@branch1"]["cyme_requested_limits"]["max"] == 5, 30)
    assert "Traceback" not in log.read_text()
    assert post.branch.instance("post", "w1")["restarts"] == 0


@pytest.mark.soak
def test_a_neighbour_that_answers_in_pickle_does_not_stop_a_start(open_post, room):
    post = open_post()
    revoked = post.send("mail", "revoked", countdown=3600)
    post.app.control.revoke(revoked, reply=True, timeout=10, limit=1)
    source = (room / "post.py").read_text()
    (room / "post.py").write_text(source + PICKLING)
    with post.worker_by_hand("-Q", "elsewhere"):
        (room / "post.py").write_text(source)
        post.branch.put("/post/instances/w2/")
        assert post.branch.running("post", "w2")["restarts"] == 0
    log = post.branch.workers_directory / "w2" / "worker.log"
    assert "may not know all tasks that were revoked: ContentDisallowed" in log.read_text()


@pytest.mark.soak
def test_a_command_of_another_application_is_no_failed_task(open_post):
    post = open_post()
    other = Celery(broker=post.env["POST_BROKER"], set_as_current=False)
    other.conf.task_serializer = "pickle"
    with other:
        other.control.broadcast("ping")
    log = post.branch.workers_directory / "w1" / "worker.log"
    eventually(lambda: "Can't decode message body" in log.read_text(), 30)
    refused = post.send("mail", "pickled", serializer="pickle")
    assert [each["uuid"] for each in eventually(lambda: post.tasks("state=FAILURE"))] == [refused]


@pytest.mark.soak
def test_only_a_neighbour_with_other_revokes_answers_a_starting_worker(open_post):
    post = open_post()

    def log_of_new(name):
        post.branch.put(f"/post/instances/{name}/")
        post.branch.running("post", name)
        return (post.branch.workers_directory / name / "worker.log").read_text()

    assert "mingle: all alone" in log_of_new("w2")
    post.app.control.revoke("gone", destination=["w1@branch1"], reply=True, timeout=10, limit=1)
    assert "mingle: sync with 1 nodes" in log_of_new("w3")
