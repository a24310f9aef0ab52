"""Plays a day on one side, which has its own broker, workers and sender."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby, takewhile
from threading import Event, Thread
from typing import Any

from celery import Celery

from benchmarks.day import readers, shop
from benchmarks.day.account import Account
from benchmarks.day.brokers import WEEK_S, RabbitMQ, Redis
from benchmarks.day.excuses import may_be_lost
from benchmarks.day.honesty import history_faults, state_faults
from benchmarks.day.ledger import Incident, Ledger
from benchmarks.day.programs import python_of_readers
from benchmarks.day.sender import Sender
from benchmarks.day.workers import Workers
from benchmarks.run import TIMEOUT_S, BenchmarkFailed, Run
from cyme.client import Client
from cyme.values import asdict, replace
from tests.support.days import UNTROUBLED, Day, Fault, FaultKind
from tests.support.days.faults import OF_BRANCHES

SAMPLE_PERIOD_S = 0.5
START_TIMEOUT_S = 120.0
#: A side gives up on its missing tasks after so long without progress. Cyme's side waits longer if
#: no fault explains them, because each would count as lost.
PATIENCE_S = 8.0
LONG_PATIENCE_S = 30.0
#: The last acknowledgements and events are not part of the idle time.
AFTERMATH_S = 2.0
#: Somebody asks ``cyme why`` so often while the tasks run.
ASKING_PERIOD_S = 5.0
#: After the idle time, Cyme has so long to complete its history or to name what it lacks.
HISTORY_PATIENCE_S = 30.0
#: After the last run of a day with gaps, findings and alerts have so long to appear. Cyme has the
#: longer time if a state is still wrong.
SETTLING_S = 60.0
LONG_SETTLING_S = 120.0


@dataclass(frozen=True, slots=True)
class Outcome:
    ledger: Ledger
    usage: dict[str, float]
    account: Account | None = None  # None on the plain side
    readings: dict[str, readers.Reading] = field(default_factory=dict)


class Side:
    def __init__(self, run: Run, day: Day, *, is_managed: bool, has_readers: bool) -> None:
        self._run = run
        self._day = day
        self._is_managed = is_managed
        self._has_readers = has_readers
        self._has_gaps = day.setup.scenario == "gaps"
        self._readers = readers.Readers(run)
        self._broker = (RabbitMQ if day.setup.is_amqp else Redis)(run, day.setup)
        self._workers = Workers(run, day.setup, is_managed=is_managed)
        self._path = run.directory / "ledger"
        self._read_bytes = 0
        self._sent_until_s = 0.0

    def prepare(self) -> None:
        """Return when all workers answer, and have the tasks that wait from the start."""
        self._ledger = Ledger.planned(self._day)
        self._path.touch()
        self._broker.spare_connections = readers.CONNECTIONS if self._has_readers else 0
        self._broker.start()
        if self._has_readers:
            self._readers.start(python_of_readers(), self._broker.direct_url)
        (self._run.directory / "shop.json").write_text(json.dumps(self._application()))
        app = self._app = shop.create(self._run.directory)
        app.conf.broker_url = self._broker.direct_url
        app.set_default()
        if self._day.setup.is_cluster:
            _declare_queues(app)
        self._workers.start(self._broker.url, self._broker.watch_url)
        self._await_workers()
        self._sender = Sender(app, self._path)
        self._sender.connect()
        for job in takewhile(lambda job: job.at_s < 0, self._day.traffic.jobs()):
            self._sender.send(job)
        self._watch(self._has_backlog, TIMEOUT_S)

    def play(self, began_at: float, idle_s: float) -> Outcome:
        self._ledger.began_at = began_at
        self._sleep_until(-1.0)
        self._broker.peaks.clear()
        before = self._broker.sample()
        before_s = self._workers.processor_s()
        actors = [_in_thread(partial(self._cause, each)) for each in self._day.faults]
        actors.append(_in_thread(self._send_jobs))
        client = self._workers.client
        account = Account()
        is_done = Event()
        asker = _in_thread(partial(self._keep_asking, account, is_done)) if client else None
        self._watch(lambda: all(map(Future.done, actors)), self._day.traffic.length_s + TIMEOUT_S)
        for actor in actors:
            actor.result(timeout=0)
        self._watch(self._is_over, TIMEOUT_S)
        if self._has_gaps:
            self._settle(account)
        is_done.set()
        if asker:
            asker.result(TIMEOUT_S)
        if self._has_gaps:
            return Outcome(self._ledger, {}, account)
        time.sleep(AFTERMATH_S)
        after_s = self._workers.processor_s()
        after = self._broker.sample()
        busy = after - before
        peaks = self._broker.peaks
        usage = {
            **{f"processor of the {role}, s": after_s[role] - before_s[role] for role in after_s},
            "commands": busy["commands"],
            "connections": peaks["connections"],
            "refused connections": after["refused"],
            "memory, MB": peaks["memory"] / 1e6,
            "written, MB": busy["written"] / 1e6,
        }
        if idle_s:
            time.sleep(idle_s)
            idle = self._broker.sample() - after
            usage["idle, s"] = idle_s
            usage["idle commands a minute"] = idle["commands"] * 60 / idle_s
            usage["idle MB written a minute"] = idle["written"] / 1e6 * 60 / idle_s
        usage["dead letters"] = self._broker.dead_letters()
        self._read_ledger()
        readings = self._readers.read()
        if client is None:
            return Outcome(self._ledger, usage, readings=readings)
        self._read_history(client, account)
        return Outcome(self._ledger, usage, account, readings)

    def _read_history(self, client: Client, account: Account) -> None:
        deadline = time.monotonic() + HISTORY_PATIENCE_S
        while True:
            account.read_history(client, 2 * len(self._ledger.attempts))
            is_right = not history_faults(self._day.setup, self._ledger, account)
            if is_right or time.monotonic() > deadline:
                break
            time.sleep(ASKING_PERIOD_S)
        self._keep(account)

    def _settle(self, account: Account) -> None:
        ledger = self._ledger
        client = self._workers.client
        assert client is not None
        self._watch(lambda: time.time() > ledger.busy_until() + SETTLING_S, TIMEOUT_S)
        self._find_waiting_tasks()
        while True:
            account.read_history(client, 2 * len(ledger.attempts))
            is_late = time.time() > ledger.busy_until() + LONG_SETTLING_S
            if is_late or not state_faults(self._day.setup, ledger, account):
                break
            self._watch(lambda: False, ASKING_PERIOD_S)
        account.read_alerts(client)
        self._keep(account)

    def _find_waiting_tasks(self) -> None:
        """Ask the workers and the broker, because no line of the ledger shows a purge."""
        count = self._day.setup.workers
        with self._app.connection_for_write() as connection:  # An outage has broken the pool's.
            workers = self._app.control.inspect(timeout=30, limit=count, connection=connection)
            answers = workers.scheduled() or {}
        if len(answers) < count:
            raise BenchmarkFailed(f"Only {len(answers)} of {count} workers answer at the end.")
        self._ledger.scheduled = {it["request"]["id"] for own in answers.values() for it in own}
        self._ledger.stranded = self._broker.unacknowledged() - self._ledger.scheduled

    def _keep(self, account: Account) -> None:
        (self._run.directory / "account.json").write_text(json.dumps(asdict(account), indent=1))

    def _keep_asking(self, account: Account, is_done: Event) -> None:
        while not is_done.wait(ASKING_PERIOD_S):
            assert self._workers.client is not None
            account.ask_why(self._workers.client)
            if self._has_gaps:
                account.note_conclusions(self._workers.client, len(self._ledger.attempts))

    def _application(self) -> dict[str, Any]:
        setup = self._day.setup
        # Celery's manual asks for a visibility timeout beyond the longest countdown.
        transport: dict[str, Any] = {} if setup.is_amqp else {"visibility_timeout": WEEK_S}
        settings = {
            "broker_url": self._broker.url,
            "broker_transport_options": transport,
            "task_acks_late": setup.acks_late,
            "task_default_queue": setup.queue_names[0],
            "task_send_sent_event": setup.has_sent_events,
            "worker_concurrency": setup.slots,
            "worker_prefetch_multiplier": setup.prefetch_multiplier,
        }
        if self._has_readers and setup.permissions != "no-events":
            settings["worker_send_task_events"] = True
        if setup.priorities > 1 and setup.is_amqp:
            settings["task_queue_max_priority"] = setup.priorities - 1
        elif setup.priorities > 1:
            transport["priority_steps"] = list(range(setup.priorities))
        kinds = self._day.traffic.kinds
        is_chord = {kind.name: max(kind.canvas[:-1], default=1) > 1 for kind in kinds}
        if any(is_chord.values()) or setup.scenario == "backend-stall":
            store = replace(setup, broker="valkey-9", round_trip_s=0.0, is_small_plan=False)
            self._results = Redis(self._run, replace(store, **UNTROUBLED), "results")
            self._results.start()
            settings["result_backend"] = self._results.url
        return {
            "settings": settings,
            "queues": setup.queue_names,
            # Celery before 5.5 cannot consume from a quorum queue.
            "queue_arguments": {"x-queue-type": "classic"} if setup.policy == "quorum" else None,
            "tasks": is_chord,
            "broadcasts": [it.queues[0] for it in kinds if it.is_broadcast],
            "backlogs": [it.name for it in kinds if it.is_backlog],
            "follow_ups": {it.name: it.follow_up for it in kinds if it.follow_up},
            "texts": {it.name: asdict(it.text) for it in kinds if it.text},
        }

    def _await_workers(self) -> None:
        app = self._app
        count = self._day.setup.workers
        app.control.mailbox.producer_pool = None  # Its connections would stay open all day.
        with app.connection_for_write() as connection:
            ping = partial(app.control.ping, timeout=2, limit=count, connection=connection)
            deadline = time.monotonic() + START_TIMEOUT_S
            while (answers := len(ping())) < count:
                if time.monotonic() > deadline:
                    raise BenchmarkFailed(f"Only {answers} of {count} workers answer.")

    def _send_jobs(self) -> None:
        lock = self._run.directory / shop.LOCK
        jobs = (each for each in self._day.traffic.jobs() if each.at_s >= 0)
        for at_s, at_once in groupby(jobs, lambda job: job.at_s):
            self._sleep_until(at_s)
            for job in at_once:
                if job.tasks[0].kind.is_backlog:
                    lock.touch()
                self._sender.send(job)
            self._sent_until_s = at_s
            lock.unlink(missing_ok=True)

    def _cause(self, fault: Fault) -> None:
        self._sleep_until(fault.at_s)
        if fault.kind is FaultKind.ALARM:
            at_s = fault.at_s
            self._run.wait_until(lambda: self._sent_until_s >= at_s, "the backlog is sent")
            # It ends at the same time on both sides, unless a sender has taken very long.
            left_s = self._ledger.began_at + fault.at_s + fault.duration_s - time.time()
            fault = replace(fault, duration_s=max(left_s, fault.duration_s / 2))
        began_at = time.time()
        self._suffer(fault)
        incident = Incident(fault, began_at, time.time())
        self._ledger.incidents.append(incident)
        with (self._run.directory / "faults").open("a") as file:
            print(incident, file=file)

    def _suffer(self, fault: Fault) -> None:
        if fault.kind is FaultKind.RELEASE:
            self._workers.release()
            self._await_workers()
        elif fault.kind is FaultKind.BACKEND_STALL:
            pause = replace(fault, kind=FaultKind.PAUSE)
            stall = _in_thread(partial(self._results.suffer, pause))
            time.sleep(SAMPLE_PERIOD_S)
            self._sender.send_expired(2 * self._day.setup.workers)
            stall.result(TIMEOUT_S)
        elif fault.kind in OF_BRANCHES:
            self._workers.interrupt_branches(fault)
        elif fault.kind is FaultKind.PURGE:
            self._workers.purge(self._day.setup.queue_names[0])
        elif fault.kind is FaultKind.PLAIN_PURGE:
            self._sender.purge(self._day.setup.queue_names[0])
        else:
            (self._broker if fault.worker is None else self._workers).suffer(fault)

    def _sleep_until(self, at_s: float) -> None:
        time.sleep(max(0.0, self._ledger.began_at + at_s - time.time()))

    def _watch(self, is_over: Callable[[], bool], timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            self._workers.supervise()
            self._readers.look()
            self._broker.sample()
            self._read_ledger()
            if is_over():
                return
            time.sleep(SAMPLE_PERIOD_S)

    def _read_ledger(self) -> None:
        with self._path.open("rb") as file:
            file.seek(self._read_bytes)
            lines = [line for line in file.read().splitlines(keepends=True) if line[-1:] == b"\n"]
        self._read_bytes += sum(map(len, lines))
        self._ledger.read(line.decode() for line in lines)

    def _has_backlog(self) -> bool:
        has_all = all(each.received for each in self._ledger.attempts.values() if each.sent)
        return has_all or time.time() > self._path.stat().st_mtime + PATIENCE_S

    def _is_over(self) -> bool:
        ledger = self._ledger
        missing = [each for each in ledger.attempts.values() if each.is_missing]
        is_expected = not self._is_managed or all(
            may_be_lost(each, ledger, self._day.setup) for each in missing
        )
        patience_s = PATIENCE_S if is_expected else LONG_PATIENCE_S
        return not missing or time.time() > ledger.busy_until() + patience_s


def _declare_queues(app: Celery) -> None:
    """Put the application's queues on the sender's node, which stays."""
    with app.connection_for_write() as connection:
        for queue in app.amqp.queues.values():
            queue(connection.default_channel).declare()


def _in_thread(function: Callable[[], None]) -> Future[None]:
    """Unlike an executor's thread, this one does not keep an interrupted process alive."""
    future = Future[None]()

    def run() -> None:
        try:
            function()
        except Exception as error:  # noqa: BLE001 - the future's reader raises it
            future.set_exception(error)
        else:
            future.set_result(None)

    Thread(target=run, daemon=True).start()
    return future
