"""Lists the waiting tasks that match a search, which the history does not know yet.

It looks where a cancel looks, and cancels nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final

from msgspec import Struct

from cyme.base.greenlets.gather import for_all
from cyme.base.text.words import counted, first_few
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict
from cyme.models.access import Caller, Role, require
from cyme.models.records import Broker
from cyme.peers.remote import remote
from cyme.watching.cancelling.report import Cancelled
from cyme.watching.cancelling.run import CancelRun
from cyme.watching.cancelling.search import CancelRequest, Finds
from cyme.watching.cancelling.use_cases import TaskCancelling
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.tasks.reach import note_on_unsearched
from cyme.watching.workers.broker_plans import broker_plans

#: A search may take this long, in seconds. Half of it is for reading the queues.
SEARCH_TIMEOUT_S: Final = 25.0


class WaitingMatch(Struct, frozen=True, kw_only=True):
    """A task that has not started. ``worker`` is None while it is at the broker."""

    uuid: str
    name: str
    queue: str | None
    worker: str | None
    args: str | None
    kwargs: str | None


class WaitingMatches(Struct, frozen=True, kw_only=True):
    """The first matches, and the ``count`` of all.

    Attributes:
        needs_peek: Whether the broker has messages that only a read which changes them shows.
        notes: Why matches may be missing, one sentence each.
        queues: The queues that were searched. The broker may have others that Cyme does not know.
    """

    tasks: tuple[WaitingMatch, ...] = ()
    count: int = 0
    needs_peek: bool = False
    notes: tuple[str, ...] = ()
    queues: tuple[str, ...] = ()


class WaitingSearch(UseCases):
    def __init__(
        self, context: Context, cancelling: TaskCancelling, new_run: Callable[..., CancelRun]
    ) -> None:
        super().__init__(context)
        self._cancelling = cancelling
        self._new_run = new_run

    def search(self, wanted: TaskFilter, *, may_take: bool, caller: Caller) -> WaitingMatches:
        """Return the matching tasks in queues, in the lines of limits and at workers.

        Args:
            may_take: Also read the messages of a broker that marks them as redelivered for it.
        """
        require(caller, Role.OPERATOR if may_take else Role.SUPPORT, "search the waiting tasks")
        request = CancelRequest(
            wanted=wanted, dry_run=True, may_take=may_take, is_confined=caller.app is not None
        )
        unloaded = self._cancelling.learn_queues(request, SEARCH_TIMEOUT_S)
        brokers = self._cancelling.brokers_of(wanted.apps)

        def ask(broker: Broker) -> WaitingMatches:
            return self._leaders.ask(
                broker,
                self.waiting_matches_here,
                broker=broker,
                request=request,
                caller=caller,
                timeout_s=SEARCH_TIMEOUT_S,
            )

        parts = for_all(brokers, ask, timeout_s=SEARCH_TIMEOUT_S)
        notes = [*unloaded.warnings, *(note for each in parts.values() for note in each.notes)]
        for broker in (each for each in brokers if each not in parts):
            error = parts.errors.get(broker)
            why = "took too long." if error is None else f"failed. {error.detail}"
            notes.append(f"The search on {broker.masked_url} {why}")
        return WaitingMatches(
            tasks=tuple(task for each in parts.values() for task in each.tasks)[: wanted.limit],
            count=sum(each.count for each in parts.values()),
            needs_peek=any(each.needs_peek for each in parts.values()),
            notes=tuple(dict.fromkeys(notes)),
            queues=tuple(sorted({queue for each in parts.values() for queue in each.queues})),
        )

    @remote(writes=False, since=(0, 8))
    def waiting_matches_here(
        self, broker: Broker, request: CancelRequest, *, caller: Caller, timeout_s: float
    ) -> WaitingMatches:
        if request.may_take:
            require(caller, Role.OPERATOR, "peek at messages, which changes them")
        unloaded = self._cancelling.learn_queues(request, timeout_s)
        plan = next((each for each in broker_plans(self._context) if each.is_of(broker)), None)
        if plan is None:
            raise Conflict(f"The branch {self._records.branch_id} does not know that broker yet.")
        finds = self._new_run(plan, request, _publish_nothing).look(timeout_s)
        waiting = [each for each in finds.matches.values() if not each.task.runs]
        tasks = []
        for match in islice(waiting, request.wanted.limit):
            shown = finds.search.described(match)
            tasks.append(
                WaitingMatch(
                    uuid=shown.uuid,
                    name=shown.name,
                    queue=match.task.queue or None,
                    worker=match.node or None,
                    args=shown.args,
                    kwargs=shown.kwargs,
                )
            )
        return WaitingMatches(
            tasks=tuple(tasks),
            count=len(waiting) + finds.counted,
            needs_peek=bool(finds.unread) and broker.kind.lends_messages and not request.may_take,
            notes=(*unloaded.warnings, *_notes(finds)),
            queues=tuple(finds.queues),
        )


def _publish_nothing(*_ids: object) -> Cancelled:
    return Cancelled()


def _notes(finds: Finds) -> Iterator[str]:
    yield from finds.problems
    if unread := sum(finds.unread.values()):
        queues = first_few(sorted(finds.unread), most=3)
        yield f"Not read: {counted(unread, 'message')} in {queues}."
    if finds.unlisting:
        workers = first_few(sorted(finds.unlisting), most=3)
        yield f"Only events show the reserved tasks of {workers}, which did not list them."
    if unsearched := len(finds.search.unsearched):
        yield note_on_unsearched(unsearched)
    if ambiguous := len(finds.search.ambiguous):
        yield f"Left out: {counted(ambiguous, 'task')} that may belong to another app."
