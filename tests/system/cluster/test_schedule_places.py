"""Several applications and clusters have schedules on one broker: each run comes once."""

import time
from collections import Counter
from contextlib import ExitStack

import pytest
from kombu import Connection, Exchange, Queue

from tests.system.branches import Branch
from tests.system.clusters import know_each_other, launch_all, show
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.timeout(1200)]

EVERY_S = 2.0
READY_S = 120.0

#: A branch stands still for so long that the broker gives its lease away, in seconds.
PAUSED_S = 10.0

APPLICATION = """
from celery import Celery

app = Celery("{name}", broker="{url}")
app.conf.update(task_default_queue="{name}", **{settings!r})

@app.task(name="tick")
def tick():
    pass
"""

#: The host name by which each application reaches the broker, and its settings.
APPLICATIONS = {
    "picky": ("127.0.0.1", {"accept_content": ["json", "pickle"]}),
    "named": ("localhost", {}),
    "hasty": ("127.0.0.1", {"task_default_delivery_mode": "transient"}),
}


@pytest.fixture(
    params=[
        pytest.param("rabbitmq", marks=pytest.mark.rabbitmq),
        pytest.param("redis", marks=pytest.mark.redis),
    ]
)
def url(request):
    return request.getfixturevalue(f"{request.param}_url").replace("localhost", "127.0.0.1")


class Runs:
    """Reads runs from the queues. A worker of Cyme would hide a run that is sent twice."""

    def __init__(self, url, names):
        self._url = url
        self._queues = [Queue(name, Exchange(name), name) for name in names]
        self._headers = {name: [] for name in names}
        with Connection(url) as connection:
            for queue in self._queues:
                queue(connection).declare()
                queue(connection).purge()

    def reach(self, moment):
        """Return whether each queue has had a run that was due after a moment."""
        with Connection(self._url) as connection:
            for queue in self._queues:
                while (message := queue(connection).get(no_ack=True)) is not None:
                    self._headers[queue.name].append(message.headers)
        return all(runs and runs[-1]["cyme_due"] > moment for runs in self._headers.values())

    def judge(self):
        for name, runs in self._headers.items():
            first = min(run["cyme_due"] for run in runs)
            came = Counter(round((run["cyme_due"] - first) / EVERY_S) for run in runs)
            show(f"runs of {name}", len(runs), "")
            show("the latest", max(run["cyme_sent_at"] - run["cyme_due"] for run in runs))
            assert came == dict.fromkeys(range(max(came) + 1), 1), name


def add_schedule(branch, room, url, name, host="127.0.0.1", settings=None):
    code = APPLICATION.format(
        name=name, url=url.replace("127.0.0.1", host), settings=settings or {}
    )
    (room / f"{name}.py").write_text(code)
    branch.put(f"/{name}/", celery_app=name, workdir=str(room))
    branch.put(f"/{name}/schedules/tick/", task="tick", every=EVERY_S)


def holds_lease(branch):
    lines = branch.ask("GET", "/metrics").body.decode().splitlines()
    return any(
        line.startswith("cyme_schedule_leases") and float(line.split()[-1]) for line in lines
    )


def killed(branch):
    branch.kill()
    branch.launch()
    branch.wait_ready(READY_S)


def paused(branch):
    branch.pause()
    time.sleep(PAUSED_S)
    branch.wake()


def restarted(branch):
    branch.stop()
    branch.launch()
    branch.wait_ready(READY_S)


def test_three_applications_on_one_broker_have_each_run_once(room, url):
    options = ("--cluster", room.name, "--broker", url)
    branches = [Branch(room / name, options, name) for name in ("branch1", "branch2")]
    with ExitStack() as stack:
        for branch in branches:
            stack.callback(branch.clean_up)
        launch_all(branches, READY_S)
        know_each_other(branches, READY_S)
        runs = Runs(url, APPLICATIONS)
        for name, (host, settings) in APPLICATIONS.items():
            add_schedule(branches[0], room, url, name, host, settings)
            branches[1].get(f"/{name}/application")  # it sends only what it has loaded
        for fault in (killed, paused, restarted, None):
            eventually(lambda moment=time.time(): runs.reach(moment), 60)  # noqa: B008 - of this round
            if fault is not None:
                fault(eventually(lambda: next(filter(holds_lease, branches), None)))
    runs.judge()


def test_two_clusters_of_one_name_have_each_run_once(room, url):
    with ExitStack() as stack:
        runs = Runs(url, ["ours", "theirs"])
        for name in ("ours", "theirs"):
            (room / name).mkdir()
            branch = Branch(room / name / "branch", ("--cluster", room.name, "--broker", url), name)
            stack.callback(branch.clean_up)
            branch.start()
            add_schedule(branch, room, url, name)
        moment = time.time() + 4 * EVERY_S
        eventually(lambda: runs.reach(moment), 60)
        assert list(branch.states()) == ["theirs"]
    runs.judge()
