"""Plays one release, with its own branch, workers and traffic."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from threading import Event
from typing import Any, NamedTuple

import msgspec
import psutil
from celery import Celery

from benchmarks.deploys.changes import ledger
from benchmarks.deploys.changes.ledger import NEW, OLD
from benchmarks.deploys.changes.plans import WORKERS, Plan, new_code, old_code
from benchmarks.run import BenchmarkFailed, Run
from benchmarks.verdicts.edits import ORDER, RECEIPT, REVIEW, Edit, Harm
from benchmarks.verdicts.results import Edited, Harmful
from cyme.branch.registry import running
from cyme.client import Client
from cyme.models.records import ReleaseState
from cyme.models.releases import OPEN
from tests.support.days.chance import stream

APP = "shop"
LETTERS_PER_S = 0.5
HISTORY_S = 60.0
POLL_S = 0.5
#: The default timeout of ``cyme wait release``.
VERDICT_S = 600.0
#: The receipts of the last orders have so many seconds to reach the ledger.
SETTLING_S = 3.0

_STATES = {"good": ReleaseState.DONE, "failed": ReleaseState.FAILED}
_SIGNS = {Harm.SLOW: ORDER, Harm.LEAK: ORDER, Harm.SIGNATURE: REVIEW}


class Verdict(NamedTuple):
    state: ReleaseState
    reason: str
    doubts: tuple[str, ...]


class Scene:
    """The run has a broker that nothing else uses."""

    def __init__(self, run: Run, plan: Plan) -> None:
        self.run = run
        self.plan = plan
        self._ended = Event()
        self._old_workers: list[psutil.Popen] = []

    def play(self) -> Edited | Harmful:
        self._write_files()
        client = self._start_attached() if self.plan.is_attached else self._start_managed()
        with ThreadPoolExecutor() as threads:
            try:
                actors = [threads.submit(self._send_tasks)]
                self._pause(HISTORY_S)
                began_at = time.time()
                if self.plan.is_attached:
                    actors.append(threads.submit(self._replace_workers))
                else:
                    client.get(APP).releases.add(workdir=str(self.run.directory / NEW))
                verdict = self._wait_for_verdict(client)
                ended_at = time.time()
                self._pause(SETTLING_S)
            finally:
                self.stop()
        for actor in actors:
            actor.result()
        return self._judged(verdict, began_at, ended_at)

    def stop(self) -> None:
        self._ended.set()

    def _pause(self, length_s: float) -> None:
        if self._ended.wait(length_s):
            raise BenchmarkFailed("The benchmark was interrupted.")

    def _wait_until(self, condition: Callable[[], object], what: str) -> None:
        self.run.wait_until(condition, what, POLL_S)

    def _write_files(self) -> None:
        directory = self.run.directory
        (directory / "plan.json").write_bytes(msgspec.json.encode(self.plan))
        (directory / "ledger").touch()
        for release, code in ((OLD, old_code()), (NEW, new_code(self.plan))):
            (directory / release).mkdir()
            (directory / release / "shop.py").write_text(code)

    def _start_managed(self) -> Client:
        run = self.run
        client = run.branches("one")[0].client
        workdir = str(run.directory / OLD)
        app = client.add(APP, run.broker, celery_app=APP, workdir=workdir, pool=self.plan.pool)
        workers = [app.instances.add(f"w{number}") for number in range(WORKERS)]
        self._wait_until(lambda: all(it.refresh().state == "running" for it in workers), "workers")
        return client

    def _start_attached(self) -> Client:
        run = self.run
        self._old_workers = [self._start_worker(OLD, number) for number in range(WORKERS)]
        state = run.directory / "state"
        variables = {"CYME_STATE_DIR": str(state), "CYME_INSTANCE_DIR": str(run.directory / "one")}
        run.start(run.python.with_name("cyme"), "watch", "-a", APP, "--port=0", variables=variables)
        self._wait_until(lambda: running(state), "the watch")
        [watch] = running(state)
        return Client(str(watch.url), token=watch.token)

    def _start_worker(self, release: str, number: int) -> psutil.Popen:
        """Return an attached worker when it is ready."""
        run = self.run
        name = f"{release}-{number}"
        command = "-m", "celery", "-A", APP, "worker", "--include=cyme.attach", "--loglevel=INFO"
        options = f"--pool={self.plan.pool}", f"--hostname=celery@{name}"
        variables = {"CYME_APP": APP, "CYME_RELEASE": release}
        code = run.directory / release
        process = run.spawn(name, run.python, *command, *options, variables=variables, cwd=code)
        log = run.directory / f"{name}.log"
        self._wait_until(lambda: " ready." in log.read_text(), f"the worker {name}")
        return process

    def _replace_workers(self) -> None:
        for number, old in enumerate(self._old_workers):
            self._start_worker(NEW, number)
            old.terminate()

    def _send_tasks(self) -> None:
        chance = stream(self.plan.seed, "traffic")
        rates = {ORDER: self.plan.orders_per_s, "shop.letter": LETTERS_PER_S}
        numbers = count()
        app = Celery(set_as_current=False)
        with app.connection_for_write(self.run.broker) as connection:
            while not self._ended.wait(chance.expovariate(sum(rates.values()))):
                app.send_task(chance.weighted(rates), [next(numbers)], connection=connection)

    def _wait_for_verdict(self, client: Client) -> Verdict:
        releases = client.get(APP).releases
        deadline = time.monotonic() + VERDICT_S
        while True:
            if self.plan.is_attached:
                answer = releases.verdict(NEW)
                state = _STATES.get(answer.verdict, ReleaseState.FIRST)
                verdict = Verdict(state, f"{answer.verdict}: {answer.reason}", tuple(answer.doubts))
                is_open = answer.verdict in {"absent", "pending"}
            else:
                release = releases.all()[0]
                verdict = Verdict(ReleaseState(release.state), release.reason, release.doubts)
                is_open = verdict.state in OPEN
            if not is_open or time.monotonic() > deadline:
                return verdict
            self._pause(POLL_S)

    def _judged(self, verdict: Verdict, began_at: float, ended_at: float) -> Edited | Harmful:
        kind = self.plan.kind
        runs = ledger.affected_runs(kind, ledger.read(self.run.directory / "ledger"), ended_at)
        facts: dict[str, Any] = verdict._asdict()
        facts |= {"label": str(self.plan), "took_s": ended_at - began_at, "runs": runs}
        if isinstance(kind, Edit):
            return Edited(**facts, struck=0, edit=kind, task=ORDER)
        return Harmful(**facts, struck=runs, harm=kind, signs=(_SIGNS.get(kind, RECEIPT),))
