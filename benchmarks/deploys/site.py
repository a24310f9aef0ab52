"""A real branch with its broker and its workers, which get the jobs and the faults of a day."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from threading import Event
from typing import Any

import msgspec
import psutil

from benchmarks.day import shop as senders_shop
from benchmarks.day.brokers import WEEK_S, Redis
from benchmarks.day.ledger import Incident, worker_name
from benchmarks.day.sender import Sender
from benchmarks.deploys import shop
from benchmarks.deploys.recorder import Recorder
from benchmarks.run import BenchmarkFailed, Run
from cyme.branch.registry import running
from cyme.client import ClientError
from tests.support.days import Day, Fault, FaultKind
from tests.support.playing.branch import RELEASE_S_MAX
from tests.support.playing.defects import Defect
from tests.support.playing.replay import Began, Killed
from tests.support.playing.scene import APP, BRANCH


class Site:
    def __init__(self, run: Run, day: Day, recorder: Recorder) -> None:
        self._run = run
        self.day = day
        self.recorder = recorder
        self._broker = Redis(run, day.setup)
        self._ended = Event()
        self._threads = ThreadPoolExecutor(4)
        self._actors: list[Future[None]] = []
        self._places = _places_of(day)
        self.incidents: list[Incident] = []

    def start(self) -> None:
        """Begin the day when all workers run."""
        run = self._run
        setup = self.day.setup
        self._broker.start()
        run.broker = self._broker.url
        if self.recorder.path:
            self._act(self.recorder.listen, run.broker, self._ended)
            self._act(self.recorder.poll, run.broker, setup, self._ended)
        (run.directory / "shop.json").write_text(json.dumps(self._application()))
        self.client = run.branches(BRANCH)[0].client
        workdir = str(self.write_code(0, None))
        self.app = self.client.add(
            APP, run.broker, celery_app=APP, workdir=workdir, pool=setup.pool
        )
        workers = [self.app.instances.add(worker_name(each)) for each in range(setup.workers)]
        run.wait_until(
            lambda: all(each.refresh().state == "running" for each in workers), "workers run", 0.5
        )
        self.began_at = time.time()
        self.recorder.write(Began(self.began_at, self.day))
        self._act(self._send_jobs)
        self._act(self._cause_faults)

    def stop(self) -> None:
        """Let the threads end while their broker still runs."""
        self._ended.set()
        self._threads.shutdown()

    def wait_until(self, at_s: float) -> bool:
        """Return whether the day goes on at a time. Raises if its jobs or faults have stopped."""
        for actor in self._actors:
            if actor.done() and (error := actor.exception()):
                raise BenchmarkFailed(f"The day cannot go on: {error!r}") from error
        return not self._ended.wait(max(0.0, self.began_at + at_s - time.time()))

    def write_code(self, number: int, defect: Defect | None) -> Path:
        places = {place for each in self._places.values() for place in each.values()}
        places |= {defect.error.place} if defect and defect.error else set()
        functions = (
            f"\ndef {each}(*what):\n    raise error_of(*what)\n" for each in sorted(places)
        )
        (code := self._run.directory / f"shop-{number}").mkdir()
        source = "\n" * number + Path(shop.__file__).read_text() + "".join(functions)
        (code / "shop.py").write_text(source)
        (code / "defect.json").write_bytes(msgspec.json.encode(defect))
        code.with_suffix(".runs").touch()
        return code

    def deploy(self, code: Path, *options: str) -> tuple[int | None, list[str]]:
        """Run ``cyme deploy``. Return its exit code, or None if it does not end, and its lines."""
        run = self._run
        if not (branches := running(run.directory / "state")):
            raise BenchmarkFailed("The branch has ended.")
        variables = {"CYME_URL": str(branches[0].url), "CYME_TOKEN": str(branches[0].token)}
        command = str(run.python.with_name("cyme")), "deploy", APP, f"workdir={code}", *options
        process = run.spawn(code.name, *command, variables=variables)
        status = None
        try:
            status = process.wait(RELEASE_S_MAX)
        except psutil.TimeoutExpired:
            process.kill()
        return status, code.with_suffix(".log").read_text().splitlines()

    def _act(self, actor: Callable[..., None], *arguments: object) -> None:
        self._actors.append(self._threads.submit(actor, *arguments))

    def _application(self) -> dict[str, Any]:
        setup = self.day.setup
        kinds = self.day.traffic.kinds
        results = Redis(self._run, setup, "results")
        results.start()
        steps = list(range(setup.priorities))
        settings = {
            "broker_url": self._broker.url,
            "broker_transport_options": {"visibility_timeout": WEEK_S, "priority_steps": steps},
            "result_backend": results.url,
            "task_acks_late": setup.acks_late,
            "task_default_queue": setup.queue_names[0],
            "worker_concurrency": setup.slots,
            "worker_prefetch_multiplier": setup.prefetch_multiplier,
        }
        return {
            "settings": settings,
            "queues": setup.queue_names,
            "tasks": {kind.name: max(kind.canvas[:-1], default=1) > 1 for kind in kinds},
            "places": self._places,
        }

    def _send_jobs(self) -> None:
        (ledger := self._run.directory / "ledger").touch()
        app = senders_shop.create(self._run.directory)
        # Nobody reads the results of chords, so their subscriptions would pile up.
        app.backend.result_consumer.consume_from = lambda _task_id: None
        sender = Sender(app, ledger)
        sender.connect()
        for job in self.day.traffic.jobs():
            if not self.wait_until(job.at_s):
                return
            sender.send(job)

    def _cause_faults(self) -> None:
        for fault in self.day.faults:
            if not self.wait_until(fault.at_s):
                return
            now = time.time()
            self.incidents.append(Incident(fault, now, now + fault.duration_s))
            if fault.worker is None:
                self._broker.suffer(fault)
            else:
                with suppress(ClientError, psutil.NoSuchProcess):  # A release may replace it now.
                    self._hit(worker_name(fault.worker), fault)

    def _hit(self, instance: str, fault: Fault) -> None:
        if fault.kind is FaultKind.WORKER_RESTART:
            self.app.instances.restart(instance)
            return
        for main in map(psutil.Process, self.app.instances.get(instance).pids[:1]):
            self.recorder.write(Killed(time.time(), instance))
            for process in (main, *main.children(recursive=True)):
                with suppress(psutil.NoSuchProcess):
                    process.kill()


def _places_of(day: Day) -> dict[str, dict[str, str]]:
    """Return the function that raises each exception of each task."""
    places = {
        kind.name: {error.exception: error.place for error, _ in kind.errors}
        for kind in day.traffic.kinds
    }
    for outage in day.traffic.outages:
        for name in outage.names:
            places[name][outage.error.exception] = outage.error.place
    return places
