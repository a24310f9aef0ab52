"""The two sides of the comparison: who runs the application's workers, and with which feature.

Each side has two workers. ``main`` runs one task at a time. ``aux`` is its neighbour, with the
application's autoscaler and the quorum queue.
"""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress

from cyme.client import Client
from tests.parity.awkward import MAIN_QUEUES, PROCESSES_MAX
from tests.parity.runs import PACING, POOL, WAIT_S
from tests.system.branches import clean_environment, lives
from tests.system.clusters import together
from tests.waiting import eventually

PYTHON = os.environ.get("CYME_TEST_APP_PYTHON", sys.executable)
WORKERS = ("aux", "main")
#: The upper limit of ``aux``, which is above that of its autoscaler.
AUX_MAX = PROCESSES_MAX + 2


class Side:
    """What a run asks of a side.

    Attributes:
        replaces: Whether ``interfere`` replaces ``main``.
    """

    replaces = False

    def __init__(self, run):
        self.run = run
        self.stack = ExitStack()

    def queues_of(self, name):
        wanted = MAIN_QUEUES if name == "main" else ("aux", "strict")
        return [each for each in wanted if each in self.run.queues]

    def env_of(self, name):
        return {"AWKWARD_QUORUM": "yes" if name == "aux" and self.run.is_amqp else "no"}

    def busy(self, scenario=PACING):
        """Return a block in which the tasks that are sent have to wait."""
        return self.run.busy(scenario)

    def interfere(self):
        """Use the feature, while ``main`` runs a task and others wait."""

    def drain(self):
        self.run.drain()


class Plain(Side):
    """``celery worker``, with no option that an operator would not need."""

    def open(self):
        self._code, self._started, self._current = self.run.code("1"), [], {}
        self.stack.callback(self.kill)
        self.start(*WORKERS)

    def start(self, *names):
        logs = [self._launch(name) for name in names]
        eventually(lambda: all(" ready." in log.read_text() for log in logs), WAIT_S)

    def _launch(self, name):
        node = f"{name}@{len(self._started)}"
        command = [PYTHON, "-m", "celery", "-A", "awkward", "worker", "-l", "INFO"]
        command += ["-n", node, "-Q", ",".join(self.queues_of(name))]
        command += [f"--autoscale={AUX_MAX},1"] if name == "aux" else ["-P", POOL]
        log = self.run.place / f"{node}.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                command,
                cwd=self._code,
                env={**clean_environment(self.run.place), **self.env_of(name)},
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self._started.append(process)
        self._current[name] = process, log
        return log

    def await_earlier_workers(self):
        current = [process for process, _ in self._current.values()]
        for process in self._started:
            if process not in current:
                process.wait(WAIT_S)

    def recover(self):
        self._current["main"][0].wait(WAIT_S)
        self.start("main")

    def restart(self):
        for process, _ in self._current.values():
            process.terminate()
        self._current.clear()
        self.await_earlier_workers()
        self.start("main")

    def kill(self):
        while self._started:
            process = self._started.pop()
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


class PlainReplaced(Plain):
    """An operator starts another worker, and then stops the old one gracefully."""

    replaces = True

    def interfere(self):
        old, log = self._current["main"]
        self.start("main")
        old.terminate()
        eventually(lambda: "Warm shutdown" in log.read_text(), WAIT_S)


class Cyme(Side):
    """A real branch, with no feature on."""

    branch_names = ("branch1",)
    parameters = ()

    def open(self):
        self.run.is_managed = True
        self.branches = self.stack.enter_context(together(**dict.fromkeys(self.branch_names, ())))
        self.branch = self.branches[0]
        code = {"celery_app": "awkward", "workdir": str(self.run.code("1")), "python": PYTHON}
        if self.replaces:  # as the operator of the plain side does, despite the single slot
            code["restart_order"] = "start-first"
        self.branch.put("/awkward/", **code, env=self.env_of("aux"), **dict(self.parameters))
        self.app = Client(self.branch.url, token=self.branch.admin_token).apps.get("awkward")
        for name in WORKERS:
            limits = {"min_concurrency": 1, "max_concurrency": AUX_MAX}
            own = limits if name == "aux" else {"env": self.env_of(name), "pool": POOL}
            self.put(name, queues=self.queues_of(name), branch=self.branch.name, **own)
        self._earlier = []
        self._main = [self.pid_of(name) for name in WORKERS][-1]

    def put(self, name, **parameters):
        self.branch.put(f"/awkward/instances/{name}/", **parameters)

    def pid_of(self, name):
        return self.branch.running("awkward", name, WAIT_S)["pids"][0]

    def await_successor(self):
        eventually(lambda: self.pid_of("main") != self._main, WAIT_S)
        self._earlier.append(self._main)
        self._main = self.pid_of("main")

    def await_handover(self):
        """Wait until ``main`` has a successor, and its earlier worker takes no more tasks."""
        report = self.branches[0].workers_directory / "main" / f"finishing-{self._main}.json"
        eventually(report.exists, WAIT_S)
        self.await_successor()

    def await_earlier_workers(self):
        eventually(lambda: not any(map(lives, self._earlier)), WAIT_S)

    def recover(self):
        self.await_successor()

    def restart(self):
        for name in WORKERS:
            self.put(name, is_enabled=False)
        states = lambda: {self.branch.instance("awkward", name)["state"] for name in WORKERS}  # noqa: E731
        eventually(lambda: states() == {"stopped"}, WAIT_S)
        self.put("main", is_enabled=True)
        self.await_successor()

    def kill(self):
        for branch in self.branches:
            branch.end()


class Limited(Cyme):
    """Each task of these names has to wait for a limit, which a task on ``aux`` has used up."""

    tasks = ("early", "late", "stubborn")

    def open(self):
        super().open()
        for task in self.tasks:
            self.app.limits.add(task, at_once=1)

    def _figures(self, name):
        return [each[name] for each in self.branch.get("/awkward/limits/?details=1")]

    @contextmanager
    def busy(self, scenario=PACING):
        run = self.run
        with run.gate("limit.gate") as gate:
            run.runs(*[run.pace(task, "wait", gate, queue="aux") for task in self.tasks])
            eventually(lambda: self._figures("in_use") == [1] * len(self.tasks), WAIT_S)
            with run.busy(scenario):
                yield
            run.drain()
            eventually(lambda: any(self._figures("waiting")), WAIT_S)

    def drain(self):
        self.run.until("no task waits for a limit", lambda: not any(self._figures("waiting")))
        self.run.drain()


class Preloaded(Cyme):
    parameters = (("preload", True),)

    def pid_of(self, name):
        assert "started cold" not in str(self.branch.running("awkward", name, WAIT_S)["reason"])
        return super().pid_of(name)


class OverItsMemory(Cyme):
    replaces = True

    def interfere(self):
        self.put("main", max_memory="250M")
        with self.run.gate("swell"):
            self.await_handover()


class Released(Cyme):
    replaces = True

    def interfere(self):
        # The run blocks the new worker's tasks on purpose. A deploy that compares would go back.
        code = str(self.run.code("2"))
        self.app.releases.add(workdir=code, watch=1, skip_comparison=True).wait(2 * WAIT_S)
        self.await_handover()


class Moved(Cyme):
    replaces = True
    branch_names = ("branch1", "branch2")

    def interfere(self):
        reply = self.branch.post("/awkward/instances/main/move/?branch=branch2")
        assert reply.status == 200, reply.body
        self.await_handover()
