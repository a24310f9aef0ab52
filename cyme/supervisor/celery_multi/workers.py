"""Worker processes of this machine: ``cyme.supervisor.interfaces.Workers`` on celery multi.

Every instance has its own directory. It contains Celery's ``worker.pid``, ``worker.log`` and
``worker.state``, the worker's output in ``worker.out``, and the files of ``worker_files``. Every
worker has the path of its directory in the variable ``CYME_WORKER``, and its descendants inherit
it. The branch uses that variable to find a worker whose files are lost, and the processes that a
worker left behind.

A ``python`` may be a wrapper script that runs the interpreter as its child. A signal to the script
does not reach the worker, and either can end without the other. So the branch uses the pid in
``worker.pid``, which Celery writes before it consumes anything.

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
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from pathlib import Path

from gevent.lock import BoundedSemaphore

from cyme.application.environment import MARKER, command_line
from cyme.application.locations import resolved_launch
from cyme.errors import InvalidRequest, WorkerStartFailed
from cyme.greenlets.threads import in_thread
from cyme.interpreter.children import Child, spawn
from cyme.interpreter.programs import Interpreter, check_paths
from cyme.models.names import check_name
from cyme.models.workers import CodeVersion, Launch, Process, ProcessState, ProcessStatus
from cyme.supervisor.celery_multi.fork_servers import Fork, ForkServers, NotForked
from cyme.supervisor.celery_multi.log_rotation import (
    LogLimits,
    add_line,
    leave_log,
    open_output,
    tail,
    tend,
)
from cyme.supervisor.celery_multi.processes import Processes
from cyme.supervisor.celery_multi.room import lack_of_room
from cyme.supervisor.celery_multi.worker_files import (
    PID_FILE,
    facts,
    finishing,
    forget,
    forget_finishing,
    fresh_bytes,
    recorded,
    recorded_leaving,
    remember,
    remember_leaving,
)

logger = logging.getLogger(__name__)

EXIT_STATUS_WAIT_S = 1.0

#: A scan for processes that this branch did not start is reused this long, in seconds.
LOOK_S = 1.0

#: At most this many processes that left a worker's tree are remembered.
ESCAPED_MAX = 1_000


@dataclass(slots=True, eq=False)
class Worker:
    path: Path  # the directory of its instance
    process: Process  # the process that was started or found; callers use it as the id
    child: Child | None = None  # that was started; None for a worker that was found
    main: Process | None = None  # its main process, once Celery has written the pid file
    #: Its descendants as last seen, and those that left its tree but live.
    family: Set[Process] = frozenset()
    is_stopping: bool = False  # whether it was asked to finish its tasks and end
    is_leaving: bool = False  # whether it finishes its tasks beside its successor
    why_cold: str = ""  # why it was not forked in spite of ``preload``

    @property
    def has_let_go(self) -> bool:
        """Whether it has released its queues and its name (``cyme.inside.worker.handover``).

        It removes its pid file then, which Celery keeps until the end.
        """
        if self.main is None or self.is_leaving:
            return False
        # pathlib would take five times as long.
        return not os.access(f"{self.path}/{PID_FILE}", os.F_OK)

    @property
    def members(self) -> Sequence[Process]:
        return (self.process, *([self.main] if self.main else []), *self.family)

    def is_of(self, process: Process) -> bool:
        wanted = (process.pid, process.started, process.boot_id)
        named = (self.process, self.main or self.process)
        return wanted in [(each.pid, each.started, each.boot_id) for each in named]

    def known_main(self, processes: Processes) -> Process:
        """Return the main process, or the started process until Celery writes its pid file.

        The pid in that file must belong to the started process, to a descendant of it, or to a
        process with the instance's marker.
        """
        if self.main is None:
            try:
                pid = int((self.path / PID_FILE).read_text(encoding="ascii"))
            except (OSError, ValueError):
                return self.process
            if pid == self.process.pid:
                self.main = self.process
            elif (
                any(each.pid == pid for each in processes.descendants(self.process.pid))
                or processes.variable(pid, MARKER) == str(self.path)
            ) and (found := processes.identify(pid, self.process.digest)):
                self.main = found
                remember(self.path, found)
        return self.main or self.process


class CeleryMulti:
    """Starts, finds, observes and signals the workers of one branch.

    Args:
        directory: Contains one directory for each instance.
        interpreter: Has the environment of workers, and starts their fork servers.
        log_limits: How large the logs of workers grow.
    """

    def __init__(
        self,
        directory: Path,
        interpreter: Interpreter,
        *,
        log_limits: LogLimits | None = None,
    ) -> None:
        self._directory = directory
        self._interpreter = interpreter
        self._log_limits = log_limits or LogLimits()
        self._tending = BoundedSemaphore()
        self._untended: Set[str] = frozenset()  # instances whose logs could not be written last
        self._on_exit: Callable[[str], object] = lambda _: None
        self._processes = Processes()
        self._workers: dict[int, Worker] = {}  # that were started or found, by their pids
        self._starting: set[str] = set()
        self._forks: dict[str, Fork] = {}  # waiting to become workers, by instance
        self._seen: Mapping[Process, str] = {}  # the processes with a marker, from the last scan
        self._looked_at = -LOOK_S

    def notify(self, on_exit: Callable[[str], object]) -> None:
        self._on_exit = on_exit

    # --- start ----------------------------------------------------------------------------------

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
                    yield ""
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
            worker = self._spawn(resolved_launch(launch), directory)
        except OSError as exc:
            raise WorkerStartFailed(
                f"{exc.strerror or exc}: the worker of {instance!r} could not be started in "
                f"{directory}"
            ) from exc
        finally:
            self._starting.discard(instance)
        worker.why_cold = why_cold
        self._keep(worker)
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
        with self._tending:
            log_fd = open_output(directory)
        try:
            if (fork := self._forks.get(launch.instance)) is not None:
                child = fork.become_worker(directory, log_fd)
            else:
                env = self._interpreter.environment({**launch.env, MARKER: str(directory)})
                command = command_line(launch, directory)
                child = spawn(command, env=env, cwd=workdir, output_fd=log_fd, error_fd=log_fd)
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
        known = facts(self._directory_of(instance))
        queues, took_s = known.get("queues"), known.get("start_took_s")
        return (
            frozenset(map(str, queues)) if isinstance(queues, list) else None,
            float(took_s) if isinstance(took_s, int | float) else 0.0,
        )

    # --- find -----------------------------------------------------------------------------------

    def find(self, instance: str) -> Process | None:
        directory = self._directory_of(instance)
        if (found := recorded(directory)) is None:
            found = self._by_marker(directory) if directory.is_dir() else None
        elif not self._processes.is_alive(found) or found in recorded_leaving(directory):
            return None
        return None if found is None else self._known(directory, found).process

    def _by_marker(self, directory: Path) -> Process | None:
        """Return a worker whose files are lost; of several candidates it is the oldest."""
        leaving = {each.pid for each in self.leaving(directory.name)}
        candidates = [
            process
            for process, marker in self._with_marker().items()
            # Children of a worker carry the marker too, but the worker leads their session.
            if marker == str(directory)
            and self._processes.leads_session(process.pid)
            and process.pid not in leaving
        ]
        found = min(candidates, key=lambda process: process.started, default=None)
        if found is not None:
            remember(directory, found)
        return found

    def orphans(self, instances: Iterable[str]) -> Sequence[str]:
        names = {marker.rpartition(os.sep)[2] for marker in self._with_marker().values()}
        return sorted(filter(_is_name, names.difference(instances)))

    def _with_marker(self) -> Mapping[Process, str]:
        """Return the living processes with the marker of an instance, and that marker.

        One scan of all processes serves all instances.
        """
        if time.monotonic() - self._looked_at > LOOK_S:
            root = f"{self._root}{os.sep}"
            self._seen = self._processes.carrying(MARKER, lambda marker: marker.startswith(root))
            self._looked_at = time.monotonic()
        is_alive = self._processes.is_alive
        return {process: marker for process, marker in self._seen.items() if is_alive(process)}

    # --- the workers that are known -------------------------------------------------------------

    def _keep(self, worker: Worker) -> None:
        """Track a worker in place of its instance's previous one."""
        for known in self._of(worker.path, is_leaving=False):
            del self._workers[known.process.pid]
        self._workers[worker.process.pid] = worker

    def _of(self, directory: Path, *, is_leaving: bool) -> list[Worker]:
        known = self._workers.values()
        return [each for each in known if each.path == directory and each.is_leaving is is_leaving]

    def _worker(self, process: Process) -> Worker | None:
        """Return the entry of a worker, given its started process or its main process."""
        known = self._workers.get(process.pid)
        if known is None:
            known = next((each for each in self._workers.values() if each.is_of(process)), None)
        return known if known is not None and known.is_of(process) else None

    def _known(self, directory: Path, process: Process) -> Worker:
        """Return the entry of a living worker, and create it if needed."""
        if (worker := self._worker(process)) is None:
            known = facts(directory)
            worker = Worker(directory, process, is_stopping=known.get("is_stopping") is True)
            worker.why_cold = str(known.get("why_cold", ""))
            self._keep(worker)
        return worker

    def leave(self, instance: str, process: Process) -> None:
        directory = self._directory_of(instance)
        self._known(directory, process).is_leaving = True
        remember_leaving(directory, self.leaving(instance))

    def leaving(self, instance: str) -> Sequence[Process]:
        directory = self._directory_of(instance)
        for process in recorded_leaving(directory):
            if self._worker(process) is None and self._processes.is_alive(process):
                # It is its own main process: the pid file belongs to its successor.
                self._workers[process.pid] = Worker(
                    directory, process, main=process, is_leaving=True
                )
        known = [each.main or each.process for each in self._of(directory, is_leaving=True)]
        return [each for each in known if self._processes.is_alive(each)]

    # --- observe --------------------------------------------------------------------------------

    def observe(self, process: Process) -> ProcessStatus:
        worker = self._worker(process)
        if worker is None:
            return ProcessStatus(state=ProcessState.GONE)
        main = worker.known_main(self._processes)
        seen = self._processes.sample(main)
        if seen is None:
            if worker.is_leaving:
                del self._workers[worker.process.pid]
            # The exit status may arrive a moment after the exit.
            ended = worker.child.ended.wait(EXIT_STATUS_WAIT_S) if worker.child else None
            return ProcessStatus(state=ProcessState.GONE, exit_status=ended)
        family = self._processes.descendants(main.pid)
        present = {Process(each.pid, each.started, main.boot_id) for each in family}
        escaped = filter(self._processes.is_alive, worker.family - present)
        worker.family = present.union(islice(escaped, ESCAPED_MAX))
        everyone, has_let_go = [seen, *family], worker.has_let_go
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
        worker = self._worker(process)
        seen = self._processes.sample(worker.known_main(self._processes)) if worker else None
        if worker is None or seen is None:
            return True
        now = (seen.state, worker.is_stopping, worker.has_let_go)
        return now != (since.state, since.is_stopping, since.has_let_go)

    def proportional_memory(self, pids: Sequence[int]) -> Mapping[int, int]:
        return self._processes.proportional_memory(pids)

    def fresh_memory(self, process: Process) -> int | None:
        worker = self._worker(process)
        return fresh_bytes(worker.path, worker.known_main(self._processes).pid) if worker else None

    # --- end ------------------------------------------------------------------------------------

    def signal(self, instance: str, process: Process, signal: str) -> None:
        worker, directory = self._worker(process), self._directory_of(instance)
        if worker is None:
            return
        if signal != "KILL":
            self._send(worker, signal)
        elif self.observe(process).state is not ProcessState.GONE:
            # The main process goes first, or it would replace the children as they die.
            self._send(worker, signal)
            self._kill_family(directory, worker if worker.is_leaving else None)
        if signal == "TERM" and not worker.is_leaving:
            worker.is_stopping = True
            remember(directory, is_stopping=True)

    def _send(self, worker: Worker, name: str) -> None:
        process = worker.known_main(self._processes)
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
        workers = [leaving] if leaving else self._of(directory, is_leaving=False)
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
        self._workers = {pid: each for pid, each in self._workers.items() if each.path != directory}
        self._fork_servers.forget(instance)

    def _make(self, directory: Path) -> None:
        for each in (self._root, directory):
            each.mkdir(mode=0o700, exist_ok=True)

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
