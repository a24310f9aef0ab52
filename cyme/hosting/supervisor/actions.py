"""Performs the actions that the rules have decided.

Actions on a process (start, signal, kill, discard) run one after the other, and the loop skips the
instance until they end. Remote control commands run concurrently with the loop. Both kinds use one
bounded pool.

An action may wait for its turn or for a broker, and the whole branch may be suspended meanwhile. So
each action checks again, right before it runs, whether it is still allowed. If it is not, the rules
decide again later.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import ExitStack

import gevent
from gevent.pool import Pool

from cyme.base.runtime.timers import timer_s
from cyme.brokers.interfaces import Control
from cyme.brokers.monitors import Brokers
from cyme.controller.application.builds import Builds
from cyme.controller.application.known import LoadedApplications
from cyme.errors import BrokerRefused, Conflict, CymeError, WorkerStartFailed
from cyme.hosting.supervisor.managed_instance import COLD_START, ManagedInstance
from cyme.hosting.supervisor.managed_instances import ManagedInstances
from cyme.hosting.supervisor.rules import decide, stopping
from cyme.hosting.supervisor.rules.restart_policy import is_asked, why_not_forked
from cyme.hosting.supervisor.rules.running import start_limit_s
from cyme.hosting.supervisor.rules.state import (
    AddConsumer,
    Autoscale,
    CancelConsumer,
    Command,
    Decision,
    Discard,
    KillLeftovers,
    Leave,
    Memory,
    ObservedState,
    PendingEvent,
    ProcessAction,
    Signal,
    Situation,
    Start,
    Timeouts,
    WorkerAction,
)
from cyme.models import releases
from cyme.models.workers import CodeVersion, Process

logger = logging.getLogger(__name__)

CONTROL_TIMEOUT_S = 5.0

#: A worker has this long to report its running tasks. It is stopped even without an answer.
ANSWER_TIMEOUT_S = 2.0

#: An application that does not load is tried again after this long, in seconds.
LEARN_PERIOD_S = timer_s(60.0)

#: If an application's settings are not there after this many seconds, it is being loaded.
HEAD_START_S = 0.1

#: The limit on concurrent actions. Further ones block the loop, as intended backpressure.
ACTIONS_MAX = 200


class _Withheld(Exception):
    """No action on the instance is allowed now; the message explains why."""


class ActionRunner:
    def __init__(
        self,
        instances: ManagedInstances,
        brokers: Brokers,
        applications: LoadedApplications,
        builds: Builds,
        policy: Timeouts,
    ) -> None:
        self._instances = instances
        self._workers = instances.workers
        self._clock = instances.clock
        self._brokers = brokers
        self._applications = applications
        self._policy = policy
        self._builds = builds
        self._accept = instances.accept
        self._pool = Pool(ACTIONS_MAX)

    def stop(self, timeout_s: float) -> None:
        self._pool.join(timeout=timeout_s)
        self._pool.kill(timeout=timeout_s)

    def perform(
        self, managed: ManagedInstance, actions: Sequence[WorkerAction], before: Memory
    ) -> None:
        """Start the actions that the rules decided from the memory ``before``.

        It returns at once, unless ``ACTIONS_MAX`` are under way.
        """
        on_process = [each for each in actions if isinstance(each, ProcessAction)]
        commands = [each for each in actions if isinstance(each, Command)]
        if on_process:
            managed.is_busy = True
            self._pool.spawn(self._act, managed, on_process, before)
        if commands:
            self._pool.spawn(self._command, managed, commands)

    def _check(self, managed: ManagedInstance, *, starts: bool = False) -> None:
        why = self._instances.fenced(managed)
        if not why and starts and not managed.desired.runs:
            why = managed.desired.why_not
        if why:
            raise _Withheld(why)

    # --- on the process -------------------------------------------------------------------------

    def _act(
        self, managed: ManagedInstance, actions: Sequence[ProcessAction], before: Memory
    ) -> None:
        try:
            for action in actions:
                self._check(managed)
                match action:
                    case Start():
                        self._start(managed)
                    case Signal(name, process):
                        self._signal(managed, name, process or managed.memory.process)
                    case Leave(process):
                        self._workers.leave(managed.name, process)
                    case KillLeftovers():
                        self._kill_leftovers(managed)
                    case Discard():
                        record = self._instances.records.instance(managed.name)
                        self._workers.discard(managed.name, keep_log=record is not None)
                        self._instances.drop(managed)
        except _Withheld as exc:
            event = PendingEvent("instance.withheld", f"the action was not performed: {exc}")
            undone = decide.withheld(before, managed.memory)
            self._accept(managed, Decision(undone, events=(event,)))
        except Exception:  # the top of a greenlet; the next decision finds what is left
            logger.exception("acting on instance %s failed", managed.name)
        finally:
            managed.is_busy = False
            self._instances.touch(managed.name)
            self._instances.announce()

    def _signal(self, managed: ManagedInstance, name: str, process: Process | None) -> None:
        if process is None:
            return
        if name == "TERM" and managed.memory.stop and managed.memory.stop.was_silent:
            self._workers.mark_silent(process)
        elif name == "TERM":
            self._count_tasks(managed)
            self._check(managed)
        self._workers.signal(managed.name, process, name)
        # An idle worker may not notice the signal until a message wakes it.
        self._brokers.poll_soon(managed.broker)

    def _count_tasks(self, managed: ManagedInstance) -> None:
        """Ask a worker for its running tasks before TERM, after which it stops answering."""
        if self._brokers.view_of(managed.broker).up is not True:
            return
        control = self._brokers.control(managed.broker)
        try:
            tasks = control.running_tasks(managed.node, timeout_s=ANSWER_TIMEOUT_S)
        except CymeError as exc:
            logger.info("cannot find out what instance %s runs: %s", managed.name, exc.detail)
        else:
            self._accept(managed, stopping.counted(managed.memory, tasks))

    def _kill_leftovers(self, managed: ManagedInstance) -> None:
        if killed := self._workers.kill_leftovers(managed.name):
            why = f"ended {killed} processes that its worker left behind"
            self._instances.report("instance.swept", why, managed)

    def _start(self, managed: ManagedInstance) -> None:
        """Start the worker, and report any failure to the rules."""
        try:
            with ExitStack() as stack:
                self._read_settings(managed, stack)
                if why := self._instances.why_misplaced(managed.record):  # its broker is known now
                    raise WorkerStartFailed(why)  # noqa: TRY301 - as the other steps do
                self._try_out_queues(managed)
                self._await_predecessor(managed)
                self._check(managed, starts=True)
                self._kill_leftovers(managed)  # it may have died while no branch saw it
                why_cold = self._preload(managed, stack)
                self._check(managed, starts=True)
                assert managed.launch is not None  # the check above ensures it
                process = self._workers.start(managed.launch, why_cold)
        except _Withheld:
            raise
        except Exception as exc:
            if isinstance(exc, CymeError):
                why = exc.detail
            else:
                logger.exception("starting the worker of instance %s failed", managed.name)
                why = f"{type(exc).__name__} in the branch; see the branch's log"
            # Users look for the reason in the worker's log, which has no other line about it.
            self._workers.log(managed.name, f"The worker was not started: {why}")
            now = self._clock.monotonic()
            seen = ObservedState()
            case = Situation(managed.desired, seen, self._policy, managed.name, now)
            self._accept(managed, decide.not_started(case, managed.memory, why))
        else:
            now = self._clock.monotonic()
            memory = decide.started(managed.memory, process, managed.unscaled, now)
            self._accept(managed, Decision(memory))
            if why_cold:
                self._instances.report("instance.cold-start", f"{COLD_START}: {why_cold}", managed)
            elif managed.launch is not None and managed.launch.preload:
                managed.forked = process
                self._instances.touch_pending()

    def _read_settings(self, managed: ManagedInstance, stack: ExitStack) -> None:
        """Follow the application. If that takes a load, a fork server loads it at the same time."""

        def begin() -> None:
            guess = managed.guess
            source = managed.source
            application = managed.application
            is_futile = why_not_forked(managed.memory) or (
                application and application.needs_cold_start
            )
            if guess is not None and source is not None and not is_futile:
                stack.enter_context(self._workers.head_start(guess, source))

        timer = gevent.spawn_later(HEAD_START_S, begin) if managed.guess else None
        try:
            self._follow_application(managed)
        finally:
            if timer is not None:
                timer.kill()

    def _preload(self, managed: ManagedInstance, stack: ExitStack) -> str:
        """Prepare a warm start, if that is wanted; return why the worker has to start cold."""
        launch = managed.launch
        memory = managed.memory
        if launch is None or not launch.preload:
            return ""
        if why := why_not_forked(memory):
            return why
        source = managed.source
        release = self._instances.records.release(managed.app)
        application = source and self._applications.known(managed.fallback or source)
        version = CodeVersion(
            release=releases.revision_for(release, managed.name).code if release else 0,
            files=application.files if application else (),
            not_before=managed.restart_asked_at,
            source=managed.fallback or source,
            needs_cold_start=bool(application and application.needs_cold_start),
        )
        began = self._clock.monotonic()
        case = Situation(managed.desired, ObservedState(), self._policy, managed.name, began)
        if source is not None:
            managed.loading = gevent.getcurrent(), source
        try:
            why = stack.enter_context(
                self._workers.preloaded(launch, version, start_limit_s(case, memory))
            )
        finally:
            managed.loading = None
            managed.loads_long = False
        managed.memory = decide.loaded(managed.memory, self._clock.monotonic() - began)
        if managed.launch != launch:
            raise _Withheld("its settings changed while its application was loaded")
        return why

    def probe(self, managed: ManagedInstance) -> None:
        """Find out in the background what this machine lacks to start a successor."""
        managed.is_probing = True
        self._pool.spawn(self._probe, managed)

    def _probe(self, managed: ManagedInstance) -> None:
        try:
            managed.obstacle = self._workers.obstacle(managed.launch) if managed.launch else ""
        finally:
            managed.is_probing = False
            managed.probed_at = self._clock.monotonic()
            self._instances.touch(managed.name)

    def _await_predecessor(self, managed: ManagedInstance) -> None:
        """Delay the start while the previous worker runs, if the application requires that.

        A standby worker's start ends here, so all other checks come first.
        """
        self._instances.look_for_substitute(managed)
        branch = self._instances.predecessor_on(managed)
        if why := decide.predecessor_wait(managed.desired, managed.memory, branch):
            if managed.launch is not None and (obstacle := self._workers.obstacle(managed.launch)):
                raise WorkerStartFailed(obstacle)
            managed.is_prepared = True
            raise _Withheld(why)

    # --- the application ------------------------------------------------------------------------

    def learn(self, managed: ManagedInstance) -> None:
        """Load the application of a running worker in the background."""
        self._pool.spawn(self._learn, managed)

    def _learn(self, managed: ManagedInstance) -> None:
        try:
            self._has_news(managed)
        except CymeError as exc:
            logger.warning("instance %s: %s", managed.name, exc)
        except Exception:  # the top of a greenlet; it is tried again
            logger.exception("loading the application of instance %s failed", managed.name)
        self._instances.touch(managed.name)

    def reconsider(self, managed: ManagedInstance) -> None:
        """Cancel a start that waits for its application, if that start is now outdated."""
        if managed.loading is None:
            return
        start, source = managed.loading
        why = managed.desired.why_not
        if is_asked(managed.desired, managed.memory):
            why = "a restart was requested"
            self._applications.break_off(source)  # it may hang in code that is fixed by now
        elif managed.source != source:
            why = "its application has changed"
        if why:
            start.kill(_Withheld(why), block=False)

    def _has_news(self, managed: ManagedInstance) -> bool:
        """Load the application if it changed; return whether it differs from the one in use."""
        source = managed.source
        if source is None:
            return False
        try:
            self._builds.wait_for(source)
            application = self._applications.load(source)
        except WorkerStartFailed as exc:
            if managed.source == source:
                managed.load_error = exc.detail
            raise
        has_news = application != managed.application or managed.fallback is not None
        if has_news:
            self._instances.learnt(managed)
        if managed.source == source and managed.is_understood and managed.fallback is None:
            managed.learn_at = 0.0
            managed.load_error = ""
            managed.loaded_at = self._clock.monotonic()
        return has_news

    def _falls_back(self, managed: ManagedInstance) -> bool:
        """Load the last good code of an instance; return whether its worker can start with that."""
        if managed.fallback is None:
            return False
        try:
            self._applications.load(managed.fallback)
        except WorkerStartFailed:
            return False
        self._instances.learnt(managed)
        managed.learn_at = self._clock.monotonic() + LEARN_PERIOD_S
        self._workers.log(
            managed.name, f"The worker starts with the last code that loaded: {managed.load_error}"
        )
        return True

    def _follow_application(self, managed: ManagedInstance) -> None:
        """Reload the application if needed, and check its broker, which may have changed."""
        if managed.source is not None:
            managed.loading = gevent.getcurrent(), managed.source
        try:
            has_news = self._has_news(managed)
        except WorkerStartFailed:
            has_news = self._falls_back(managed)
            if not has_news:
                raise
        finally:
            managed.loading = None
            managed.loads_long = False
        if managed.application is not None:  # its worker needs as long, also at the first start
            managed.memory = decide.loaded(managed.memory, managed.application.load_took_s)
        if has_news:
            self._check(managed, starts=True)
            control = self._brokers.control(managed.broker)
            try:
                control.poll([], with_limits=False, timeout_s=CONTROL_TIMEOUT_S)
            except CymeError as exc:
                raise _Withheld(exc.detail) from exc

    # --- queues and remote control --------------------------------------------------------------

    def _try_out_queues(self, managed: ManagedInstance) -> None:
        """Check the queues from the branch first, because a refused declaration ends a worker.

        The successor of a killed worker skips the check, because the same queues worked until then.
        """
        tried = managed.broker, managed.queues
        if managed.fitting == tried:
            return
        control = self._brokers.control(managed.broker)
        fitting = 0
        for name, queue in managed.queues.items():
            try:
                control.check_queue(queue, timeout_s=CONTROL_TIMEOUT_S)
            except BrokerRefused as exc:
                record = self._instances.records.queue(managed.app, name)
                if managed.application is not None and (record is None or record.is_plain):
                    self._accept(managed, decide.queue_differs(managed.memory, name, exc.detail))
                else:
                    self._refuse(managed, name, exc)
            except CymeError as exc:
                logger.warning("cannot check queue %s at the broker: %s", name, exc)
            else:
                fitting += 1
                self._accept(managed, Decision(decide.queue_fits(managed.memory, name)))
        managed.fitting = tried if fitting == len(tried[1]) else None

    def _refuse(self, managed: ManagedInstance, queue: str, exc: BrokerRefused) -> None:
        decision = decide.queue_refused(managed.desired, managed.memory, queue, exc.detail)
        self._accept(managed, decision)

    def _command(self, managed: ManagedInstance, commands: Sequence[Command]) -> None:
        """Send commands to the worker. The next poll shows their effect, or their failure."""
        is_sure = False
        try:
            control = self._brokers.control(managed.broker)
            put_off = 0
            for command in commands:
                self._check(managed)
                try:
                    self._command_once(managed, control, command)
                except Conflict as exc:  # a queue's node is down, which must not hold up the rest
                    logger.warning("instance %s cannot consume yet: %s", managed.name, exc)
                    put_off += 1
            is_sure = not put_off
        except (CymeError, _Withheld) as exc:
            logger.warning("cannot send a command to instance %s: %s", managed.name, exc)
        except Exception:  # the top of a greenlet; the next poll shows what is true
            logger.exception("sending a command to instance %s failed", managed.name)
        memory = decide.commanded(managed.memory, self._clock.monotonic(), is_sure=is_sure)
        self._accept(managed, Decision(memory))
        self._instances.touch(managed.name)  # more may have changed during the commands

    def _command_once(self, managed: ManagedInstance, control: Control, command: Command) -> None:
        match command:
            case AddConsumer(name) if name in managed.queues:  # it may not be desired any more
                queue = managed.queues[name]
                try:
                    control.check_queue(queue, timeout_s=CONTROL_TIMEOUT_S)
                    control.add_consumer(managed.node, queue, timeout_s=CONTROL_TIMEOUT_S)
                except BrokerRefused as exc:
                    self._refuse(managed, name, exc)
            case CancelConsumer(name):
                control.cancel_consumer(managed.node, name, timeout_s=CONTROL_TIMEOUT_S)
            case Autoscale(minimum, maximum):
                control.autoscale(managed.node, minimum, maximum, timeout_s=CONTROL_TIMEOUT_S)
