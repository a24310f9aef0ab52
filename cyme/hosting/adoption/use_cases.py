"""Use cases that adopt a worker which no branch has started (``rules.steps``).

A branch on the worker's machine performs the whole adoption. It writes each step to a file before
it acts, so it continues after a restart. If it never returns, the old worker, the twin or both keep
running.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import chain
from typing import Final

from gevent.lock import Semaphore

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.text.words import listed
from cyme.controller.application.specs import explicit_spec
from cyme.controller.apps import Apps
from cyme.controller.instances import Instances
from cyme.controller.queues import Queues
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, InvalidRequest, NotFound, Overloaded
from cyme.hosting.adoption.file import AdoptionFile
from cyme.hosting.adoption.interfaces import ForeignWorkers
from cyme.hosting.adoption.rules.steps import (
    Adoption,
    Candidate,
    ForeignWorker,
    after_end,
    after_start,
)
from cyme.hosting.adoption.twins import Twin, Twins
from cyme.models.access import Caller, Role, require
from cyme.models.command_lines import arguments_of
from cyme.models.records import BranchId, Instance
from cyme.models.requests.adoptions import AdoptionState, Wish
from cyme.models.restart_order import restart_strategy
from cyme.models.worker_options import BEAT, own_without_beat, read_arguments, runs_beat
from cyme.models.workers import Process
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.workers.use_cases import Workers

logger = logging.getLogger(__name__)

#: Timeout of an adoption request, in seconds. Most of it is for loading the application.
ADOPT_TIMEOUT_S: Final = 90.0
#: The timeout for the branches to answer about their adoptions, in seconds.
ADOPTIONS_TIMEOUT_S: Final = 5.0
WRITE_TIMEOUT_S: Final = 15.0

#: Pairs of (age limit of the last step, interval between checks for the old worker), in seconds.
LOOKS_S: Final = ((60.0, 1.0), (600.0, 5.0))
LOOK_S_MAX: Final = 60.0
ADOPTION_RETENTION_S: Final = 7 * 86_400.0

ADOPTING: Final = Caller(Role.ADMIN, "the adoption")
_ACTION: Final = "adopt workers, which reads their environment and chooses what code runs,"
_UNDER_WAY: Final = frozenset({AdoptionState.STARTING, AdoptionState.STOPPING})


class Adoptions(UseCases):
    def __init__(
        self,
        context: Context,
        apps: Apps,
        instances: Instances,
        queues: Queues,
        statuses: InstanceStatuses,
        twins: Twins,
        running_workers: Workers,
        foreign_workers: ForeignWorkers,
        adoption_file: AdoptionFile,
    ) -> None:
        super().__init__(context)
        self._apps = apps
        self._instances = instances
        self._queues = queues
        self._statuses = statuses
        self._twins = twins
        self._running_workers = running_workers
        self._foreign_workers = foreign_workers
        self._adoption_file = adoption_file
        self._planning = Semaphore()  # two twins must not share a worker or a name
        self._writing = Semaphore()
        self._signalled: set[Process] = set()
        self.watch = PeriodicTask(
            self.look, period_s=self._period_s, is_due=True, what="continuing adoptions"
        )

    # --- on any branch ---------------------------------------------------------------------------

    def list(self) -> Sequence[Adoption]:
        """Return the adoptions of the last week, of all branches that answer."""
        adoptions_by_branch = self._peers.ask_all(
            self._peers.present(), self.adoptions_here, timeout_s=ADOPTIONS_TIMEOUT_S
        )
        return sorted(
            chain(*adoptions_by_branch.values()), key=lambda each: (each.node, each.since)
        )

    def candidates(self, *, caller: Caller) -> Sequence[Candidate]:
        """Return the foreign workers of all machines, each with the branch that suits it best."""
        require(caller, Role.ADMIN, _ACTION)
        best: dict[Process, Candidate] = {}
        here = self._records.branch_id
        for each in sorted(self._seen(caller), key=lambda it: _rank(it, here)):
            best.setdefault(each.process, each)
        return sorted(best.values(), key=lambda each: (each.node, each.process.pid))

    def adopt(
        self,
        *,
        node: str | None,
        pid: int | None,
        branch: str | None,
        wish: Wish,
        dry_run: bool,
        caller: Caller,
    ) -> Adoption:
        """Start the twin of a worker. The branch finishes the adoption in the background."""
        require(caller, Role.ADMIN, _ACTION)
        if node is None and pid is None:
            raise InvalidRequest.of("node", "is missing; name the worker by its node name or pid")
        seen = self.candidates(caller=caller) if branch is None else self._seen(caller)
        chosen = _only([each for each in seen if _is_meant(each, node, pid, branch)], node or pid)
        return self._peers.ask(
            BranchId(chosen.branch),
            self.adopt_here,
            process=chosen.process,
            wish=wish,
            dry_run=dry_run,
            caller=caller,
            timeout_s=ADOPT_TIMEOUT_S,
        )

    def _seen(self, caller: Caller) -> Sequence[Candidate]:
        branches = self._peers.present()
        call = self.candidates_here
        candidates_by_branch = self._peers.ask_all(
            branches, call, caller=caller, timeout_s=ADOPTIONS_TIMEOUT_S
        )
        return list(chain(*candidates_by_branch.values()))

    # --- on the branch of the worker's machine ---------------------------------------------------

    @remote(writes=False)
    def adoptions_here(self) -> Sequence[Adoption]:
        return self._adoption_file.all()

    @remote(writes=False)
    def candidates_here(self, *, caller: Caller) -> Sequence[Candidate]:
        require(caller, Role.ADMIN, _ACTION)
        return [
            Candidate(
                node=each.node,
                branch=self._records.branch_id,
                process=each.process,
                reported_pid=each.reported_pid,
                celery_app=each.celery_app,
                manager=each.manager.name,
                needs_app=bool(each.difference),
                obstacle=each.obstacle or self._replaced(each),
                is_known=self._open(each.process) is not None or bool(self._replaced(each)),
            )
            for each in self._workers()
        ]

    @remote(writes=True)
    def adopt_here(
        self, process: Process, wish: Wish, dry_run: bool, *, caller: Caller, timeout_s: float
    ) -> Adoption:
        require(caller, Role.ADMIN, _ACTION)
        deadline = self._deadlines.after(timeout_s)
        if not self._planning.acquire(timeout=timeout_s / 2):
            raise Overloaded("Another worker is being adopted. Try again.", retry_after_s=5.0)
        try:
            if open_adoption := self._open(process):
                return open_adoption
            workers = self._workers()
            worker = next((each for each in workers if each.process == process), None)
            if worker is None:
                raise NotFound(f"The worker with the pid {process.pid} has ended.")
            if why := worker.obstacle or ("" if wish.name else self._replaced(worker)):
                raise Conflict(f"The worker {worker.node} is not adopted. {why}")
            twin = self._twins.plan(worker, workers, wish, self._deadlines.left_s(deadline))
            return twin.adoption if dry_run else self._start(twin, caller)
        finally:
            self._planning.release()

    def _workers(self) -> Sequence[ForeignWorker]:
        is_managed = self._running_workers.is_supervised
        return [each for each in self._foreign_workers.find() if not is_managed(each.node)]

    def _open(self, process: Process) -> Adoption | None:
        under_way = (each for each in self._adoption_file.all() if each.state in _UNDER_WAY)
        return next((each for each in under_way if each.process == process), None)

    def _replaced(self, worker: ForeignWorker) -> str:
        """Return why a worker that came back needs no second twin; empty for any other worker."""
        for each in self._adoption_file.all():
            has_ended = each.state not in {*_UNDER_WAY, AdoptionState.FAILED}
            if has_ended and self._twin(each) is not None and each.is_return(worker):
                how = f"with: {each.manager.line}" if each.manager.line else "yourself."
                return f"The instance {each.instance} has replaced it already. Stop it {how}"
        return ""

    def _start(self, twin: Twin, caller: Caller) -> Adoption:
        adoption = twin.adoption.at(AdoptionState.STARTING, "the twin starts", self._clock.wall())
        app = adoption.app
        with self._writing:
            self._adoption_file.put(adoption)
            try:
                if adoption.is_new_app:
                    if self._records.app(app) is not None:
                        adoption = replace(adoption, is_new_app=False, new_queues=())
                        raise Conflict(
                            f"The app {app!r} was just created by another request. Try again."
                        )
                    self._apps.put(app, twin.app_changes, caller=caller, timeout_s=WRITE_TIMEOUT_S)
                for queue in adoption.new_queues:
                    self._queues.put(app, queue, caller=caller, timeout_s=WRITE_TIMEOUT_S)
                self._instances.put(
                    app,
                    adoption.instance,
                    twin.instance_changes,
                    branch=adoption.branch,
                    caller=caller,
                    timeout_s=WRITE_TIMEOUT_S,
                )
            except CymeError:
                self._undo(adoption)
                self._adoption_file.remove(adoption)
                raise
        self._record(adoption, caller)
        self.watch.wake()
        return adoption

    # --- the steps -------------------------------------------------------------------------------

    def look(self) -> None:
        """Take the next step of each adoption."""
        with self._writing:
            adoptions = self._adoption_file.all()
            is_needed = any(each.state is not AdoptionState.FAILED for each in adoptions)
            workers = self._workers() if is_needed else ()
            for adoption in adoptions:
                try:
                    self._step(adoption, workers)
                except (CymeError, PermissionError) as exc:
                    logger.warning("the adoption of %s is held up: %s", adoption.node, exc)

    def _step(self, before: Adoption, workers: Sequence[ForeignWorker]) -> None:
        now = self._clock.wall()
        twin = self._twin(before)
        is_alive = self._foreign_workers.is_alive(before.process)
        # To roll back, a user stops or deletes the twin and starts the old worker on purpose.
        is_off = twin is None or not self._find.effective(twin).is_enabled
        is_given_up = is_off and before.state is not AdoptionState.FAILED
        if before.state is AdoptionState.STARTING:
            status = None if twin is None else self._statuses.of(twin).status
            after = after_start(before, status, now)
            if is_alive:  # only a worker that appears after it ends can be its successor
                after = replace(after, others=tuple(each.process for each in workers))
        elif before.state is AdoptionState.STOPPING and is_alive:
            after = before
        elif now - before.since > ADOPTION_RETENTION_S or is_given_up:
            self._adoption_file.remove(before)
            return
        elif before.state is AdoptionState.FAILED:
            return
        else:
            after = after_end(before, workers, now)
        self._act(before, after, twin)

    def _act(self, before: Adoption, after: Adoption, twin: Instance | None) -> None:
        """Make a step durable. Idempotent actions come before the write, and the signal after."""
        is_new = after.state is not before.state
        if is_new and after.state is AdoptionState.FAILED:
            self._undo(after)
        elif is_new and twin is not None and after.beat_arguments:
            self._hand_beat_over(after, twin)
        elif is_new and twin is not None and after.state is AdoptionState.DONE:
            self._restart_if_exclusive(twin)
        if after != before:
            self._adoption_file.put(after)
        if is_new:
            self._record(after, ADOPTING)
        # The branch may have died before its signal. A second TERM is harmless, and a second INT
        # would drop the tasks.
        is_due = is_new or not (after.is_term_cold or after.process in self._signalled)
        if after.state is AdoptionState.STOPPING and is_due:
            self._foreign_workers.shut_down(after.process, by_interrupt=after.is_term_cold)
            self._signalled.add(after.process)
        elif after.state is not AdoptionState.STOPPING:
            self._signalled.discard(after.process)

    def _hand_beat_over(self, adoption: Adoption, twin: Instance) -> None:
        """Give the twin ``-B`` when the old beat is gone, and remove it if that beat returns."""
        app = self._find.app(twin.app)
        now = twin.spec.arguments or app.spec.arguments or ""
        is_sent = runs_beat(now) or app.follows_beat
        arguments: str | None
        if adoption.state is AdoptionState.DONE and not is_sent:
            options = dict(read_arguments(f"{adoption.beat_arguments} {now}").options)
            arguments = arguments_of({**options, BEAT: None})
        elif adoption.state is AdoptionState.RETURNED and runs_beat(now):
            arguments = own_without_beat(now, app.spec.arguments)
        else:
            return
        changes = {"arguments": arguments}
        self._instances.put(
            twin.app, twin.name, changes, caller=ADOPTING, timeout_s=WRITE_TIMEOUT_S
        )

    def _restart_if_exclusive(self, twin: Instance) -> None:
        """Run a worker command again, because the old worker had its port, lock or file."""
        app = self._find.app(twin.app)
        spec = explicit_spec(twin, app)
        application = self._find_application(twin, app)
        if spec.worker_command is not None and restart_strategy(spec, application).is_exclusive:
            self._instances.restart(twin.name, twin.app, caller=ADOPTING, timeout_s=WRITE_TIMEOUT_S)

    def _undo(self, adoption: Adoption) -> None:
        """Delete the twin, and its new app and queues unless another instance uses them."""
        app = adoption.app
        if self._twin(adoption) is not None:
            self._instances.delete(
                adoption.instance, app, caller=ADOPTING, timeout_s=WRITE_TIMEOUT_S
            )
        others = self._records.instances_of(app)
        with suppress(NotFound, Conflict):
            if adoption.is_new_app and not others:
                self._apps.delete(app, caller=ADOPTING, timeout_s=WRITE_TIMEOUT_S)
        for queue in {*adoption.new_queues}.difference(*(each.queues for each in others)):
            with suppress(NotFound, Conflict):
                self._queues.delete(app, queue, caller=ADOPTING, timeout_s=WRITE_TIMEOUT_S)

    def _twin(self, adoption: Adoption) -> Instance | None:
        instance = self._records.instance(adoption.instance)
        return instance if instance is not None and instance.app == adoption.app else None

    def _record(self, adoption: Adoption, caller: Caller) -> None:
        line = adoption.manager.line
        is_line_due = line and adoption.state in {AdoptionState.DONE, AdoptionState.RETURNED}
        self._journal.record(
            EVENTS[adoption.state],
            f"{adoption.node}: {adoption.reason}" + (f"; run: {line}" if is_line_due else ""),
            app=adoption.app,
            instance=adoption.instance,
            by=caller.name,
        )

    def _period_s(self) -> float | None:
        now = self._clock.wall()
        periods = [
            next((period_s for age_s, period_s in LOOKS_S if now - each.since < age_s), LOOK_S_MAX)
            if each.state not in _UNDER_WAY
            else LOOKS_S[0][1]
            for each in self._adoption_file.all()
        ]
        return min(periods, default=None)


EVENTS: Final[Mapping[AdoptionState, str]] = {
    AdoptionState.STARTING: "adoption.started",
    AdoptionState.STOPPING: "adoption.stopping",
    AdoptionState.STOPPED: "adoption.stopped",
    AdoptionState.DONE: "adoption.done",
    AdoptionState.RETURNED: "adoption.returned",
    AdoptionState.FAILED: "adoption.failed",
}


def _rank(candidate: Candidate, here: str) -> tuple[bool, ...]:
    """Rank the branches of a machine: first the one already adopting, then those that can."""
    return (
        not candidate.is_known,
        bool(candidate.obstacle),
        candidate.needs_app,
        candidate.branch != here,
    )


def _is_meant(candidate: Candidate, node: str | None, pid: int | None, branch: str | None) -> bool:
    # With a node name, the pid may be the one that a worker reported from inside a container.
    pids = (candidate.process.pid, candidate.reported_pid if node else None)
    return (
        node in (None, candidate.node, candidate.node.partition("@")[0])
        and (pid is None or pid in pids)
        and branch in (None, candidate.branch)
    )


def _only(candidates: Sequence[Candidate], name: object) -> Candidate:
    if not candidates:
        raise NotFound(
            f"No branch sees a worker {name} that was started with 'celery worker'. An adoption "
            "needs a branch of this version on the worker's machine. Without one, create an "
            "instance with the same queues, and then stop the old worker."
        )
    if len(candidates) > 1:
        names = listed([f"{it.node} ({it.process.pid} on {it.branch})" for it in candidates])
        raise Conflict(f"Several workers match {name}: {names}. Name one by its pid and branch.")
    return candidates[0]
