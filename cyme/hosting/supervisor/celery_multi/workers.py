"""Worker processes of this machine: ``cyme.hosting.supervisor.interfaces.Workers`` on celery multi.

Every instance has its own directory. It contains Celery's ``worker.pid``, ``worker.log`` and
``worker.state``, the worker's output in ``worker.out``, and the files of ``worker_files``. Every
worker has the path of its directory in the variable ``CYME_WORKER``, and its descendants inherit
it. The branch uses that variable to find a worker whose files are lost, and the processes that a
worker left behind.

Laws:

* A process is signalled only if its pid, start time and boot all match.
* Two workers never run from one directory, unless the earlier one only finishes its tasks.
* Slow work, such as a scan of all processes, runs outside the event loop.
"""

from __future__ import annotations

import logging
import os
import shutil
import signal
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from functools import cached_property
from itertools import islice
from pathlib import Path

from gevent.lock import BoundedSemaphore

from cyme.base.greenlets.threads import in_thread
from cyme.base.text.masking import secrets_of
from cyme.controller.application.environment import MARKER, command_line
from cyme.controller.application.locations import resolved_launch
from cyme.errors import InvalidRequest, WorkerStartFailed
from cyme.hosting.supervisor.celery_multi.fork_server import Fork, NotForked
from cyme.hosting.supervisor.celery_multi.fork_servers import ForkServers
from cyme.hosting.supervisor.celery_multi.known_workers import KnownWorkers, Worker
from cyme.hosting.supervisor.celery_multi.log_rotation import (
    LogLimits,
    add_line,
    leave_log,
    open_output,
    tail,
    tend,
)
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.hosting.supervisor.celery_multi.room import lack_of_room
from cyme.hosting.supervisor.celery_multi.worker_files import (
    facts,
    finishing,
    forget,
    forget_finishing,
    fresh_bytes,
    kept_bytes,
    mark_silent,
    recorded,
    remember,
    remember_secrets,
)
from cyme.interpreter.children import spawn
from cyme.interpreter.programs import Interpreter, check_paths
from cyme.models.application import ApplicationSource
from cyme.models.names import check_name
from cyme.models.workers import CodeVersion, Launch, Process, ProcessState, ProcessStatus
from cyme.store.shared_files import share
from cyme.worker_protocol.other_user import HOME_VARIABLE, SHARED_VARIABLES

logger = logging.getLogger(__name__)

EXIT_STATUS_WAIT_S = 1.0

#: At most this many processes that left a worker's tree are remembered.
ESCAPED_MAX = 1_000


class CeleryMulti:
    """Starts, finds, observes and signals the workers of one branch.

    Args:
        directory: Contains one directory for each instance.
        interpreter: Has the environment of workers, and starts their fork servers.
        log_limits: How large the logs of workers grow.
    """

    def __init__(
        self, directory: Path, interpreter: Interpreter, *, log_limits: LogLimits | None = None
    ) -> None:
        self._directory = directory
        self._interpreter = interpreter
        self._log_limits = log_limits or LogLimits()
        self._tending = BoundedSemaphore()
        self._untended: Set[str] = frozenset()  # instances whose logs could not be written last
        self._on_exit: Callable[[str], object] = lambda _: None
        self._processes = Processes()
        self._starting: set[str] = set()
        self._forks: dict[str, Fork] = {}  # waiting to become workers, by instance

    def notify(self, on_exit: Callable[[str], object]) -> None:
        self._on_exit = on_exit

    # --- start ----------------------------------------------------------------------------------

    def head_start(self, guess: Launch, source: ApplicationSource) -> AbstractContextManager[None]:
        return self._fork_servers.head_start(resolved_launch(guess), source)

    @contextmanager
    def preloaded(self, launch: Launch, version: CodeVersion, timeout_s: float) -> Iterator[str]:
        try:
            fork = self._fork_servers.fork(resolved_launch(launch), version, timeout_s)
        except NotForked as exc:
            why_cold = str(exc)
        else:
            with closing(fork):
                self._forks[launch.instance] = fork
                try:
                    yield fork.why_cold
                finally:
                    del self._forks[launch.instance]
            return
        yield why_cold

    def stop(self, timeout_s: float) -> None:
        """End the fork servers. The workers keep running."""
        self._fork_servers.stop(timeout_s)

    def start(self, launch: Launch, why_cold: str = "") -> Process:
        instance = launch.instance
        directory = self._directory_of(instance)
        if instance in self._starting:
            raise WorkerStartFailed(f"The worker of {instance!r} is already starting.")
        self._starting.add(instance)
        try:
            # Without its directory no worker ever ran, and none need be looked for.
            if directory.is_dir() and (living := self.find(instance)) is not None:
                raise WorkerStartFailed(
                    f"A worker of {instance!r} is already running as process {living.pid}. Stop "
                    "it before you start another."
                )
            self._make(directory)
            # Celery refuses to start beside a pid file whose pid is in use, even by another
            # program.
            forget(directory)
            forget_finishing(directory, but=[each.pid for each in self.leaving(instance)])
            if secrets := secrets_of(launch.env):
                in_thread(lambda: remember_secrets(directory, secrets))
            worker = self._spawn(resolved_launch(launch), directory)
        except OSError as exc:
            raise WorkerStartFailed(
                f"{exc.strerror or exc}: the worker of {instance!r} could not be started in "
                f"{directory}"
            ) from exc
        finally:
            self._starting.discard(instance)
        worker.why_cold = why_cold
        self._known.keep(worker)
        remember(directory, worker.process, **({"why_cold": why_cold} if why_cold else {}))
        logger.info("started worker %s as process %d", launch.node, worker.process.pid)
        return worker.process

    def obstacle(self, launch: Launch) -> str:
        directory = self._directory_of(launch.instance)
        try:
            check_paths(launch.python, launch.workdir or str(self._root))
            self._make(directory)
        except WorkerStartFailed as exc:
            return exc.detail.removesuffix(".")
        except OSError as exc:
            return f"it could not create {directory} ({exc.strerror or exc})"
        return in_thread(lambda: lack_of_room(directory, dict(launch.options)))

    def _spawn(self, launch: Launch, directory: Path) -> Worker:
        workdir = launch.workdir or str(directory)
        check_paths(launch.python, workdir)
        env = self._interpreter.environment({**launch.env, MARKER: str(directory)})
        if "--uid" in dict(launch.options) or env.get("CELERY_WORKER_UID") or HOME_VARIABLE in env:
            for path in filter(None, map(launch.env.get, SHARED_VARIABLES)):
                share(Path(path))
        with self._tending:
            log_fd = open_output(directory)
        try:
            if (fork := self._forks.get(launch.instance)) is not None:
                child = fork.become_worker(directory, log_fd)
            else:
                command, given = self._interpreter.confined(command_line(launch, directory), env)
                child = spawn(command, env=given, cwd=workdir, output_fd=log_fd, error_fd=log_fd)
        finally:
            os.close(log_fd)
        process = self._processes.identify(child.pid, launch.digest)
        if process is None:
            raise WorkerStartFailed(
                f"The worker of {launch.instance!r} ended immediately; "
                f"{directory / 'worker.out'} may show why."
            )
        child.ended.rawlink(lambda _: self._on_exit(launch.instance))
        return Worker(directory, process, child)

    def remember(self, instance: str, *, queues: Collection[str], start_took_s: float) -> None:
        directory = self._directory_of(instance)
        if facts(directory):
            remember(directory, queues=sorted(queues), start_took_s=start_took_s)

    def remembered(self, instance: str) -> tuple[frozenset[str] | None, float]:
        stored_facts = facts(self._directory_of(instance))
        queues = stored_facts.get("queues")
        took_s = stored_facts.get("start_took_s")
        return (
            frozenset(map(str, queues)) if isinstance(queues, list) else None,
            float(took_s) if isinstance(took_s, int | float) else 0.0,
        )

    # --- find -----------------------------------------------------------------------------------

    def find(self, instance: str) -> Process | None:
        return self._known.find(self._directory_of(instance))

    def orphans(self, instances: Iterable[str]) -> Sequence[str]:
        names = {marker.rpartition(os.sep)[2] for marker in self._known.with_marker().values()}
        return sorted(filter(_is_name, names.difference(instances)))

    def leave(self, instance: str, process: Process) -> None:
        self._known.leave(self._directory_of(instance), process)

    def leaving(self, instance: str) -> Sequence[Process]:
        return self._known.leaving(self._directory_of(instance))

    # --- observe --------------------------------------------------------------------------------

    def observe(self, process: Process) -> ProcessStatus:
        worker = self._known.get(process)
        if worker is None:
            return ProcessStatus(state=ProcessState.GONE)
        main = worker.known_main(self._processes)
        seen = self._processes.sample(main)
        if seen is None:
            if worker.is_leaving:
                self._known.forget(worker)
            # The exit status may arrive a moment after the exit.
            ended = worker.child.ended.wait(EXIT_STATUS_WAIT_S) if worker.child else None
            return ProcessStatus(state=ProcessState.GONE, exit_status=ended)
        family = self._processes.descendants(main.pid)
        present = {Process(each.pid, each.started, main.boot_id) for each in family}
        escaped = filter(self._processes.is_alive, worker.family - present)
        worker.family = present.union(islice(escaped, ESCAPED_MAX))
        everyone = [seen, *family]
        has_let_go = worker.has_let_go
        is_finishing = has_let_go or worker.is_leaving
        return ProcessStatus(
            state=seen.state,
            cpu_s=sum(each.cpu_s for each in everyone),
            pids=tuple(each.pid for each in everyone),
            memory_bytes=sum(each.memory_bytes for each in everyone),
            age_s=seen.age_s,
            waits_for_events=self._processes.waits_for_events(main.pid),
            is_stopping=worker.is_stopping,
            has_let_go=has_let_go,
            finishing=finishing(worker.path, main.pid) if is_finishing else None,
            why_cold=worker.why_cold,
        )

    def has_changed(self, process: Process, since: ProcessStatus) -> bool:
        worker = self._known.get(process)
        seen = self._processes.sample(worker.known_main(self._processes)) if worker else None
        if worker is None or seen is None:
            return True
        now = (seen.state, worker.is_stopping, worker.has_let_go)
        return now != (since.state, since.is_stopping, since.has_let_go)

    def proportional_memory(self, pids: Sequence[int]) -> Mapping[int, int]:
        return self._processes.proportional_memory(pids)

    def fresh_memory(self, process: Process) -> int | None:
        worker = self._known.get(process)
        return fresh_bytes(worker.path, worker.known_main(self._processes).pid) if worker else None

    def kept_memory(self, process: Process, pids: Sequence[int]) -> Mapping[str, int]:
        worker = self._known.get(process)
        return kept_bytes(worker.path, pids) if worker else {}

    # --- end ------------------------------------------------------------------------------------

    def signal(self, instance: str, process: Process, signal: str) -> None:
        worker = self._known.get(process)
        directory = self._directory_of(instance)
        if worker is None:
            return
        main = worker.known_main(self._processes)
        if signal == "CONT":
            for member in worker.members:
                self._send(member, signal)
        elif signal != "KILL":
            self._send(main, signal)
        elif self.observe(process).state is not ProcessState.GONE:
            # The main process goes first, or it would replace the children as they die.
            self._send(main, signal)
            self._kill_family(directory, worker if worker.is_leaving else None)
        if signal == "TERM" and not worker.is_leaving:
            worker.is_stopping = True
            remember(directory, is_stopping=True)

    def mark_silent(self, process: Process) -> None:
        if worker := self._known.get(process):
            mark_silent(worker.path, worker.known_main(self._processes).pid)

    def _send(self, process: Process, name: str) -> None:
        try:
            self._processes.send(process, signal.Signals[f"SIG{name}"])
        except PermissionError as exc:
            logger.warning("cannot send %s to process %d: %s", name, process.pid, exc)

    def kill_leftovers(self, instance: str) -> int:
        directory = self._directory_of(instance)
        if not directory.is_dir():
            return 0
        record = recorded(directory)
        if instance in self._starting or (record and self._processes.is_alive(record)):
            return 0
        return self._kill_family(directory)

    def _kill_family(self, directory: Path, leaving: Worker | None = None) -> int:
        """Kill the processes of an ended worker: ``leaving``, or else the latest worker.

        All processes with the instance's marker belong to the latest worker, unless earlier workers
        still run.
        """
        workers = [leaving] if leaving else self._known.of(directory, is_leaving=False)
        remembered = [member for each in workers for member in each.members]
        is_alone = not leaving and not self.leaving(directory.name)

        def search() -> Iterable[Process]:
            return {
                *(self._processes.carrying(MARKER, str(directory).__eq__) if is_alone else ()),
                *filter(self._processes.is_alive, remembered),
            }

        return self._processes.kill_all(search)

    # --- files ----------------------------------------------------------------------------------

    def log_tail(self, instance: str, lines_max: int) -> Sequence[str]:
        return tail(self._directory_of(instance), lines_max)

    def log(self, instance: str, text: str) -> None:
        directory = self._directory_of(instance)
        with suppress(OSError):
            self._make(directory)
            add_line(directory, text)

    def tend_logs(self) -> None:
        """Copy the workers' direct output to their logs, and rotate the large logs."""
        with self._tending:
            in_thread(self._tend_all)

    def _tend_all(self) -> None:
        untended = {}
        with suppress(FileNotFoundError), os.scandir(self._root) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    try:
                        tend(Path(entry.path), self._log_limits)
                    except OSError as exc:
                        untended[entry.name] = exc
        for name in untended.keys() - self._untended:  # warn only once while a disk is full
            logger.warning("cannot rotate the log of %s: %s", name, untended[name])
        self._untended = untended.keys()

    def discard(self, instance: str, *, keep_log: bool = False) -> None:
        directory = self._directory_of(instance)
        with self._tending:  # a concurrent write would leave a file behind
            if keep_log:
                in_thread(lambda: leave_log(directory))
            else:
                in_thread(lambda: shutil.rmtree(directory, ignore_errors=True))
        self._known.forget_all(directory)
        self._fork_servers.forget(instance)

    def _make(self, directory: Path) -> None:
        for each in (self._root, directory):
            each.mkdir(mode=0o700, exist_ok=True)

    @cached_property
    def _known(self) -> KnownWorkers:
        return KnownWorkers(self._root, self._processes)

    @cached_property
    def _fork_servers(self) -> ForkServers:
        return ForkServers(self._root, self._interpreter)

    @cached_property
    def _root(self) -> Path:
        return self._directory.resolve()

    def _directory_of(self, instance: str) -> Path:
        """Return an instance's directory; a name that leads elsewhere is refused."""
        return self._root / check_name("instance", instance)


def _is_name(name: str) -> bool:
    try:
        check_name("instance", name)
    except InvalidRequest:
        return False
    return True
