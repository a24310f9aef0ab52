"""Pauses and resumes a queue for every worker of its app, whoever has started it.

A supervisor follows the app's record, and an attached worker follows the broker's copy of it. The
watch takes the queue from each other worker with ``cancel_consumer``, and gives it back later.

Laws:

* a worker is noted before it gets ``cancel_consumer``, and forgotten only after an answer has shown
  the queue again. So no crash of the watch leaves a worker without its queue;
* only the process that has lost a queue gets ``add_consumer``. It still has the declaration, so the
  command has only the name, and the broker gets no declaration that it could refuse;
* the deletion of a queue lets no running worker consume from it again.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from gevent.lock import BoundedSemaphore

from cyme.base.text.words import does, listed
from cyme.brokers.monitors import Brokers
from cyme.controller.queues import Deletion, Queues
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError
from cyme.models.access import Caller, Role, require
from cyme.models.records import Broker
from cyme.models.running_workers import RunningWorker, reads_pauses
from cyme.store.pauses import QueuePause, Taking
from cyme.values import replace
from cyme.watching.watch.stored_pauses import StoredPauses
from cyme.watching.workers.use_cases import Workers

logger = logging.getLogger(__name__)

#: The timeouts for the broker's copy, and for the workers' replies to a command, in seconds.
MERGE_TIMEOUT_S: Final = 5.0
COMMAND_TIMEOUT_S: Final = 1.0
#: A worker confirms a command at once, and a pool of greenlets performs it up to 2 seconds later.
SETTLE_S: Final = 3.0

#: A pause remembers this many workers that have lost its queue, so that it fits into a record.
TAKEN_MAX: Final = 500

_CANCEL: Final = "cancel_consumer"
_ADD: Final = "add_consumer"


class _Sent(NamedTuple):
    """The last command about one queue to one worker, and its time in seconds since 1970 UTC."""

    command: str
    at: float


class Switched(NamedTuple):
    """The outcome of a pause or a resume. It is partial if some workers go on as before."""

    note: str
    is_partial: bool


class QueuePauses(UseCases):
    def __init__(
        self,
        context: Context,
        queues: Queues,
        pauses: StoredPauses,
        workers: Workers,
        brokers: Brokers,
        merge_stored: Callable[[Broker, float], object],  # with the rules for attached workers
    ) -> None:
        super().__init__(context)
        self._queues = queues
        self._pauses = pauses
        self._workers = workers
        self._brokers = brokers
        self._merge_stored = merge_stored
        self._sent: dict[tuple[str, str], dict[str, _Sent]] = {}  # by app and queue, and by node
        self._keeping = BoundedSemaphore()

    def pause(self, app: str, queue: str, *, caller: Caller, timeout_s: float) -> Switched:
        """Pause a queue. The note names the workers that do not pause themselves."""
        trouble = self._switch(self._queues.pause, app, queue, caller, timeout_s)
        if not self._workers.is_watched_app(app):
            return Switched(trouble, is_partial=bool(trouble))
        workers = [each for each in self._survey(app) if queue in each.queues]
        trouble = self._keep_now(app) or trouble
        fleeting = [each.node for each in workers if not _keeps_tasks(each, queue)]
        plain = [each.node for each in workers if _is_plain(each) and each.node not in fleeting]
        sentences = []
        if plain:
            sentences.append(
                f"{listed(plain)} cannot read the pause at the broker, so the watch keeps it up "
                "while it runs. Such a worker takes tasks after its start, until the watch has "
                f"found it. 'import cyme_worker.attach' with CYME_APP={app} prevents that."
            )
        if fleeting:
            sentences.append(
                f"{does(fleeting, 'keep')} consuming from {queue}, because the broker would "
                "drop its tasks without a consumer."
            )
        note = " ".join(filter(None, [*sentences, trouble]))
        return Switched(note, is_partial=bool(fleeting or trouble))

    def resume(self, app: str, queue: str, *, caller: Caller, timeout_s: float) -> Switched:
        """Resume a queue. The note says why that has not reached all workers."""
        trouble = self._switch(self._queues.resume, app, queue, caller, timeout_s)
        if self._workers.is_watched_app(app):
            self._survey(app)
            trouble = self._keep_now(app) or trouble
        return Switched(trouble, is_partial=bool(trouble))

    def delete(
        self,
        app: str,
        queue: str,
        *,
        force: bool = False,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> Deletion:
        """Delete a queue as ``Queues.delete`` does, after ``check_deletion``."""
        require(caller, Role.OPERATOR, "delete queues")
        self.check_deletion(app, queue)
        done = self._queues.delete(
            app, queue, force=force, caller=caller, if_match=if_match, timeout_s=timeout_s
        )
        watched = (each for each in self._workers.watched(app) if each.runs)
        nodes = sorted({each.node for each in watched if queue in each.lasting_queues})
        if not nodes:
            return done
        note = f"The watch declares {queue!r} again, because {does(nodes, 'consume')} from it."
        return replace(done, note=note, is_partial=True)

    def check_deletion(self, app: str, queue: str) -> None:
        """Raise ``Conflict`` if running workers that no branch has started would lose its pause."""
        if (
            self._records.queue(app, queue) is None
            or queue not in self._find.app(app).paused_queues
        ):
            return
        # The last survey counts too, because the broker may be away.
        running = [*self._survey(app), *(it for it in self._workers.watched(app) if it.runs)]
        obeying = (each for each in running if each.is_watched or not _is_plain(each))
        if nodes := sorted({each.node for each in obeying if queue in each.queues}):
            raise Conflict(
                f"The queue {queue!r} is paused, and {listed(nodes)} would consume from it again "
                "after its deletion. Stop those workers, or start them without the queue."
            )

    def keep(self, app: str) -> None:
        """Take the paused queues from an app's plain workers, and give the resumed ones back."""
        with self._keeping:
            pauses = self._pauses.current(app).values()
            due = [each for each in pauses if each.is_paused or each.taken]
            if not due:
                return
            # A command goes to a node name, so its latest worker stands for all that have it.
            answered = (each for each in self._workers.watched(app) if each.has_answered)
            in_order = sorted(answered, key=lambda each: (each.runs, each.started_at))
            by_node = {each.node: each for each in in_order}
            for pause in due:
                self._keep(app, pause, [by_node[node] for node in sorted(by_node)])

    # --- a caller's change -----------------------------------------------------------------------

    def _switch(
        self, change: Callable[..., None], app: str, queue: str, caller: Caller, timeout_s: float
    ) -> str:
        """Change the record and the broker's copy; return a sentence if the copy has failed."""
        require(caller, Role.OPERATOR, "pause and resume queues")
        broker = self._find.broker_of(self._find.app(app))
        # Any other app gets its copy in the background, so a broker that is away delays nobody.
        is_read = self._is_read(app, broker)
        if is_read:
            with suppress(CymeError):  # an unrelated branch may have changed the pause
                self._merge_stored(broker, MERGE_TIMEOUT_S)
        change(app, queue, caller=caller, timeout_s=timeout_s)
        try:
            if is_read:
                self._merge_stored(broker, MERGE_TIMEOUT_S)
        except CymeError as exc:
            return f"Attached workers miss this change until the broker has it. {exc.detail}"
        return ""

    def _survey(self, app: str) -> list[RunningWorker]:
        """Return the running workers of an app, after a new survey."""
        self._workers.expire(self._workers.watched_broker)
        with suppress(CymeError):  # the change has succeeded anyway
            return [each for each in self._workers.unsupervised() if each.app == app and each.runs]
        return []

    def _keep_now(self, app: str) -> str:
        try:
            if self._leaders.is_here(self._workers.watched_broker):
                self.keep(app)
        except CymeError as exc:
            return f"Plain workers miss this change until the watch reaches them. {exc.detail}"
        return ""

    def _is_read(self, app: str, broker: Broker) -> bool:
        """Return whether workers may read the pauses of an app at its broker."""
        has_readers = any(each.runs and each.has_answered for each in self._workers.recent(broker))
        return has_readers or self._workers.is_watched_app(app)

    # --- plain workers ---------------------------------------------------------------------------

    def _keep(self, app: str, pause: QueuePause, workers: Sequence[RunningWorker]) -> None:
        queue = pause.queue
        now = self._clock.wall()
        taken = _still_taken(pause.taken, workers)
        sent = self._sent.pop((app, queue), {})
        nodes = []
        for worker in workers:
            if not (worker.runs and (worker.node in taken or _must_take(pause, worker))):
                continue
            last = sent.get(worker.node) if worker.node in taken else None
            is_settled = last is None or (worker.asked_at or 0.0) > last.at + SETTLE_S
            consumes = queue not in worker.paused_queues
            if last is not None and not is_settled:
                consumes = last.command == _ADD
                if worker.answers:
                    self._workers.expire(self._workers.watched_broker)
            if pause.is_paused and consumes:
                taken[worker.node] = Taking(pid=worker.pid, at=round(now))
                nodes.append(worker.node)
            elif not pause.is_paused and consumes and is_settled:
                del taken[worker.node]
            elif not pause.is_paused and not consumes and (worker.answers or worker.is_solo):
                nodes.append(worker.node)
        taken = _bounded(taken, pause.taken, {each.node for each in workers if each.runs})
        sent = {node: each for node, each in sent.items() if node in taken}
        if taken:
            self._sent[app, queue] = sent
        self._pauses.note_taken(app, queue, taken)
        if nodes := [node for node in nodes if node in taken]:
            command = _CANCEL if pause.is_paused else _ADD
            sent.update(dict.fromkeys(nodes, _Sent(command, now)))
            self._send(command, queue, nodes)

    def _send(self, command: str, queue: str, nodes: Sequence[str]) -> None:
        """A busy solo worker does not reply, and performs the command after its task."""
        broker = self._workers.watched_broker
        logger.info("Sending %s for the queue %s to %s.", command, queue, listed(nodes))
        self._workers.expire(broker)
        control = self._brokers.control(broker)
        control.ask(nodes, command, {"queue": queue}, timeout_s=COMMAND_TIMEOUT_S)


def _keeps_tasks(worker: RunningWorker, queue: str) -> bool:
    """Return whether the broker keeps the tasks of a worker's queue while nobody consumes them."""
    return queue in worker.lasting_queues and queue not in worker.published_queues


def _is_plain(worker: RunningWorker) -> bool:
    return not reads_pauses(worker.app, worker)


def _must_take(pause: QueuePause, worker: RunningWorker) -> bool:
    """Return whether a worker consumes from a paused queue until the watch takes that."""
    return pause.is_paused and _is_plain(worker) and _keeps_tasks(worker, pause.queue)


def _still_taken(
    taken: Mapping[str, Taking], workers: Sequence[RunningWorker]
) -> dict[str, Taking]:
    """Leave out the processes that have certainly ended. An unknown worker may only be busy."""
    kept = dict(taken)
    for worker in (each for each in workers if each.node in taken):
        began_at = worker.processes[-1].began_at if worker.processes else None
        if worker.left_at is not None or not taken[worker.node].is_from(worker.pid, began_at):
            del kept[worker.node]
    return kept


def _bounded(
    taken: Mapping[str, Taking], before: Mapping[str, Taking], present: set[str]
) -> dict[str, Taking]:
    """Forget absent workers first. Beyond that, a new worker keeps the queue."""

    def need(node: str) -> tuple[bool, bool, int]:
        return node in present, node in before, taken[node].at

    return {node: taken[node] for node in sorted(taken, key=need)[-TAKEN_MAX:]}
