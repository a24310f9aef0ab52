"""A workflow that is continued ends as if it had never failed, or nothing is sent.

The reference for each workflow is its own run without a failure.
"""

from collections import Counter
from contextlib import contextmanager

import gevent
import pytest
from celery import chain, chord, group
from redis import Redis

from tests.system.clusters import know_each_other
from tests.system.marks import soak
from tests.system.post_office import PostOffice
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(300)]

WAIT_S = 25

STEPS = """
from celery import chain, group

@app.task(name="post.step", bind=True)
def step(self, *given, run, label):
    if label.startswith("bad") and os.path.exists(f"{run} {label}"):
        raise ValueError(label)
    if label == "shaky" and not self.request.retries:
        raise self.retry(countdown=0.2)
    if label == "slow":
        while os.path.exists(f"{run} {label}"):
            time.sleep(0.05)
    if label.startswith("replaced"):
        parts = [step.s(run=run, label=each) for each in ("part", "bad")]
        return self.replace(group(parts) if label.endswith("group") else chain(parts[::-1]))
    note(run, label)
    return [label, *given]

@app.task(name="post.mourn")
def mourn(task_id):
    note("mourned", task_id)
"""

WORKFLOWS = {
    "chain": lambda s: chain(s("a"), s("bad"), s("c")),
    "group": lambda s: group(s("a"), s("bad"), s("bad2")),
    "chord": lambda s: chord([s("shaky"), s("bad"), s("c"), s("bad2")], s("end")),
    "bad-callback": lambda s: chain(chord([s("a"), s("b")], s("bad")), s("end")),
    "before-chord": lambda s: chain(s("bad"), group(s("a"), s("b")), s("c"), s("end")),
    "chord-in-chain": lambda s: chain(s("a"), group(s("b"), s("bad")), s("c"), s("end")),
    "chains-in-chord": lambda s: chord([s("bad") | s("b"), s("c") | s("d")], s("end")),
    "chains-in-group": lambda s: group(s("bad") | s("b"), s("c") | s("d")),
    "chord-in-chord": lambda s: chord([chord([s("a"), s("bad")], s("b")), s("c")], s("end")),
    "chord-in-chain-in-chord": lambda s: chord(
        [chain(s("a"), group(s("b"), s("bad")), s("c"), s("d")), s("e")], s("end")
    ),
    "two-chords": lambda s: chain(group(s("a"), s("bad")), s("b"), group(s("c"), s("d")), s("end")),
    "replaced-by-group": lambda s: chain(s("a"), s("replaced by group"), s("end")),
    "replaced-in-chord": lambda s: chord([s("a"), s("replaced by chain")], s("end")),
}


class Run:
    """One run of a workflow. Its tasks ``bad`` and ``bad2`` fail until they are mended."""

    def __init__(self, post, name, build, broken=("bad", "bad2")):
        self.post, self.name = post, name
        for label in broken:
            (post.place / f"{name} {label}").touch()
        self.result = build(self._step).apply_async()

    def _step(self, label):
        return self.post.app.signature("post.step", kwargs={"run": self.name, "label": label})

    @property
    def uuid(self):
        """The id of a task that is sent first."""
        result = self.result
        while getattr(result, "results", None) or result.parent:
            result = result.parent or result.results[0]
        return result.id

    def runs(self):
        return Counter(self.post.runs(self.name))

    def workflow(self):
        reply = self.post.branch.ask("GET", f"/cluster/workflows/{self.uuid}/")
        assert reply.status in {200, 404}, reply.body
        return reply.json if reply.status == 200 else None

    def comes_to(self, **progress):
        return self._until(lambda found: found.items() >= progress.items())

    def _until(self, is_reached):
        def has_come():
            self.seen = self.workflow()
            return self.seen and is_reached(self.seen["progress"])

        try:
            eventually(has_come, WAIT_S)
        except AssertionError as exc:
            raise AssertionError(f"{self.name}: {self.seen and tree(self.seen)}") from exc
        return self.seen

    def stops(self):
        """Wait until a task has failed, and none runs."""
        ends = ("succeeded", "failed", "not_sent")
        self._until(lambda it: it["failed"] and sum(it[each] for each in ends) == it["total"])
        return self

    def is_given_up(self):
        state = self.post.app.backend.get_task_meta(self.result.id)["status"]
        unlocks = self.post.tasks("name=celery.chord_unlock")
        return state == "FAILURE" and all(each["state"] == "SUCCESS" for each in unlocks)

    def mend(self, *labels):
        for label in labels or ("bad", "bad2"):
            (self.post.place / f"{self.name} {label}").unlink(missing_ok=True)

    def ask(self, query="", branch=None):
        path = f"/cluster/workflows/{self.uuid}/continue/{query}"
        return (branch or self.post.branch).ask("POST", path)

    def forecast(self):
        """Return the answer to a dry run, unless Celery is just giving a chord up."""
        reply = self.ask("?dry_run=1")
        return None if "just ending" in reply.json.get("detail", "") else reply

    def value(self):
        """Return the result, from the backend and not from what the client has cached."""
        ids = [each.id for each in getattr(self.result, "results", [self.result])]

        def metas():
            found = [self.post.app.backend.get_task_meta(each, cache=False) for each in ids]
            return all(each["status"] == "SUCCESS" for each in found) and found

        return [each["result"] for each in eventually(metas, WAIT_S)]


def tree(workflow):
    return [
        f"{'  ' * row['depth']}{'> ' * row['follows']}{row['kind']} {row['state']}"
        for row in workflow["rows"]
    ]


@contextmanager
def office(request, branch, room, kinds):
    broker, results = kinds.split("+")
    backend = f"db+sqlite:///{room}/results.db"
    if results == "redis":
        backend = request.getfixturevalue("redis_url")
    url = request.getfixturevalue(f"{broker}_url")
    post = PostOffice(branch, room, url, backend, STEPS, min_concurrency=2, max_concurrency=2)
    post.app.backend.get_task_meta("none")  # creates the tables before two processes try it
    post.is_polled = results == "database"
    with post.app:
        yield post
        if not post.is_polled:  # or the client's greenlet would outlive the server
            post.app.backend.result_consumer.drainer.stop()


KINDS = ["redis+redis", soak("rabbitmq+database")]


@pytest.fixture
def post(request, start_branch, room):
    with office(request, start_branch(), room, request.param) as post:
        yield post


@pytest.mark.parametrize("post", KINDS, indirect=True)
@pytest.mark.long
@pytest.mark.feature("workflows")
def test_each_kind_of_workflow_ends_as_if_it_had_not_failed(post):
    sound = {name: Run(post, f"sound-{name}", it, broken=()) for name, it in WORKFLOWS.items()}
    broken = {name: Run(post, name, build) for name, build in WORKFLOWS.items()}
    values = {name: run.value() for name, run in sound.items()}
    assert tree(broken["chain"].comes_to(total=3, succeeded=1, failed=1, not_sent=1)) == [
        "task SUCCESS",
        "> task FAILURE",
        "> task NOT_SENT",
    ]
    assert tree(broken["chord-in-chain"].comes_to(total=5, succeeded=2, failed=1))[:2] == [
        "task SUCCESS",
        "> group FAILURE",
    ]
    described = post.cyme(f"describe task {broken['chain'].uuid}")
    assert "workflow: 1 of 3 done, 1 failed, 1 not sent" in described
    assert "-> post.step not sent" in described
    shaky = broken["chord"].comes_to(total=5, succeeded=2, failed=2, not_sent=1)["rows"]
    assert [[span["kind"] for span in row["spans"]][-3:] for row in shaky if row["retries"]] == [
        ["try", "wait", "run"]
    ]

    for name, run in broken.items():
        run.stops().mend()
        forecast = eventually(run.forecast, WAIT_S)
        assert forecast.status == 200, (name, forecast.json)
        assert "The workflow continues" in post.cyme(f"continue {run.uuid}"), name
    for name, run in broken.items():
        assert run.value() == values[name], name
        total = sound[name].comes_to(failed=0)["progress"]["total"]
        assert run.comes_to(total=total, succeeded=total)["state"] == "SUCCESS"
        assert sorted(tree(run.seen)) == sorted(tree(sound[name].seen)), name
        again = run.ask().json["retry"]
        assert (again["sent"], again["repeated"] > 0) == (0, True), name
    assert {name: run.runs() for name, run in broken.items()} == {
        name: run.runs() for name, run in sound.items()
    }


@pytest.mark.soak
@pytest.mark.parametrize("post", KINDS, indirect=True)
def test_a_chord_continues_in_stages_while_it_runs_and_after_retries(post):
    once = Counter(["a", "bad", "bad2", "end"])

    def build(s):
        return chord([s("a"), s("bad"), s("bad2")], s("end"))

    def mourned(s):
        return build(s).on_error(post.app.signature("post.mourn"))

    twice = Run(post, "twice", mourned).stops()
    eventually(lambda: len(post.runs("mourned")) == 1, WAIT_S)
    eventually(twice.is_given_up, WAIT_S)
    twice.mend("bad")
    assert twice.ask().json["tasks"] == 2
    eventually(lambda: len(post.runs("mourned")) == 2, WAIT_S)
    twice.comes_to(total=6, succeeded=4, failed=1)
    eventually(twice.is_given_up, WAIT_S)
    twice.mend()
    assert twice.ask().json["tasks"] == 1
    assert twice.value() == [["end", [["a"], ["bad"], ["bad2"]]]]

    early = Run(post, "early", lambda s: chord([s("bad"), s("slow")], s("end")), ("bad", "slow"))
    early.comes_to(total=3, failed=1)
    early.mend("bad")
    assert early.ask().status == 202
    early.comes_to(succeeded=1)
    assert early.runs() == Counter(["bad"])
    early.mend("slow")
    assert early.value() == [["end", [["bad"], ["slow"]]]]

    singly = Run(post, "singly", build).stops()
    eventually(singly.is_given_up, WAIT_S)
    singly.mend()
    first, last = (each.id for each in singly.result.parent.results[1:])
    assert "It belongs to a chord" in post.cyme(f"retry {first}")
    singly.comes_to(succeeded=2)
    assert "chord" not in post.cyme(f"retry {last}")
    assert singly.value() == twice.value()

    filtered = Run(post, "filtered", build).stops()
    eventually(filtered.is_given_up, WAIT_S)
    filtered.mend()
    post.cyme("retry -a post --name post.step --yes")
    if post.is_polled:
        filtered.comes_to(succeeded=3)
        assert filtered.ask().json["chords"] == 1
    assert filtered.value() == twice.value()
    assert (twice.runs(), singly.runs(), early.runs()["end"]) == (once, once, 1)


@pytest.mark.soak
@pytest.mark.parametrize("post", ["redis+redis"], indirect=True)
def test_nothing_is_sent_if_the_callback_could_not_run(post):
    run = Run(post, "expired", lambda s: chord([s("a"), s("bad")], s("end"))).stops()
    eventually(run.is_given_up, WAIT_S)
    run.mend()
    header = run.result.parent
    if post.is_polled:
        post.app.backend.forget(header.results[0].id)
    else:
        with Redis.from_url(post.env["POST_RESULTS"]) as client:
            client.delete(*client.keys(f"*{header.id}*"))
    refused = run.ask()
    assert refused.status == 409
    assert "expired or w" in refused.json["detail"]
    assert "Nothing was sent" in refused.json["detail"]
    assert run.is_given_up()
    assert run.workflow()["progress"]["failed"] == 1
    assert "It belongs to a chord" in post.cyme(f"retry {header.results[1].id}")
    eventually(lambda: run.runs() == Counter(["a", "bad"]), WAIT_S)

    fanned = Run(post, "fanned", lambda s: chord([s("a"), s("bad")], group(s("b"), s("c"))))
    eventually(fanned.stops().result.failed, WAIT_S)
    assert "whose tasks Celery revoked" in fanned.ask().json["detail"]


@pytest.mark.soak
@pytest.mark.parametrize("kinds", ["redis+redis", "rabbitmq+database"])
def test_of_several_continues_on_two_branches_one_sends(request, start_branch, room, kinds):
    first = start_branch()
    with office(request, first, room, kinds) as post:
        second = start_branch(name="branch2")
        know_each_other([first, second])
        run = Run(post, "both", WORKFLOWS["chord"]).stops()
        eventually(run.is_given_up, WAIT_S)
        run.mend()
        by_group = second.ask("GET", f"/cluster/workflows/{run.result.parent.id}/").json
        assert tree(by_group) == tree(run.workflow())
        asking = [gevent.spawn(run.ask, "", each) for each in (first, second) * 2]
        gevent.joinall(asking, timeout=WAIT_S)
        replies = [each.get(block=False) for each in asking]
        # A request gets the first one's answer, or a refusal if it comes at the same moment.
        retries = [each.json["retry"] for each in replies if each.status != 409]
        assert sum(not each["repeated"] for each in retries) == 1
        run.comes_to(total=5, succeeded=5)
        assert run.runs() == Counter(["shaky", "bad", "c", "bad2", "end"])
