"""Lists workflows, by the latest of their tasks that matches a filter.

A workflow has no record. So the branches name *leads*: tasks that belong to some workflow. The
asked branch gathers the workflow of each lead as the timeline does, and both show the same state.
A page reads a bounded number of leads, so a filter may leave it short although older ones match.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain
from typing import Final

import gevent
from msgspec import Struct

from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Unavailable
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.workflows import Leads, Tally, Ties
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.history.missing_periods import Span
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.positions import moment_at
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.use_cases import YIELD_S
from cyme.watching.workflows.facts import Gathered, WorkflowFacts
from cyme.watching.workflows.rules import listing
from cyme.watching.workflows.rules.listing import Summary
from cyme.watching.workflows.rules.shape import FAILED, SUCCESS

LIMIT_DEFAULT: Final = 25
LIMIT_MAX: Final = 200

#: The tasks of a larger workflow are only counted, unless its whole batch is small.
ARRANGED_MAX: Final = 200

#: The workflows of this many leads are gathered together.
BATCH_LEADS: Final = 25

#: A page begins no further gathering after this many seconds, so that its request is answered.
PAGE_S: Final = 5.0

#: Timeouts for the branches to name their leads, and for one row of the list, in seconds.
LEADS_S: Final = 2.0
SUMMARY_S: Final = 2.0

#: One of these states is that of some task in a workflow of a state.
_TASK_STATES: Final = {listing.FAILURE: tuple(sorted(FAILED)), SUCCESS: (SUCCESS,)}


class WorkflowList(Struct, frozen=True, kw_only=True):
    """A page of workflows. A workflow whose tasks span several pages is on each of them.

    Attributes:
        cursor: Where the next page begins; None if nothing older is left.
        missing_branches: The branches that did not answer.
    """

    workflows: Sequence[Summary]
    cursor: int | None
    missing_branches: Sequence[BranchId]

    @property
    def searched_to(self) -> float | None:
        return None if self.cursor is None else moment_at(self.cursor)


class WorkflowLists(UseCases):
    def __init__(
        self,
        context: Context,
        facts: WorkflowFacts,
        telemetry: TaskMonitor,
        missing_periods: MissingPeriods,
    ) -> None:
        super().__init__(context)
        self._facts = facts
        self._telemetry = telemetry
        self._missing_periods = missing_periods

    def page(self, wanted: TaskFilter, state: str | None) -> WorkflowList:
        """Return the workflows in a state that have a matching task."""
        everyone = self._telemetry.copies.needed()
        parts = self._peers.ask_all(
            everyone,
            self.workflow_leads_here,
            timeout_s=LEADS_S,
            wanted=replace(wanted, states=_TASK_STATES.get(state or ""), limit=LIMIT_MAX),
            only_open=state == listing.RUNNING,
        )
        # Below the position at which one branch has stopped, its leads would be left out.
        cursor = max((each.cursor for each in parts.values() if each.cursor), default=None)
        leads = chain.from_iterable(each.leads for each in parts.values())
        leads_left = sorted(each for each in leads if each.position >= (cursor or 0))
        drops = self._missing_periods.drops(parts) if leads_left else []
        ends_at = self._clock.monotonic() + PAGE_S
        summaries: dict[str, Summary] = {}
        covered: set[str] = set()
        ahead: dict[str, Gathered | None] = {}
        while leads_left:
            lead = leads_left.pop()
            if lead.key in covered:
                continue
            if lead.key not in ahead:
                keys = [lead.key, *(each.key for each in leads_left[1 - BATCH_LEADS :])]
                whole = self._facts.gather_each(keys, timeout_s=SUMMARY_S, among=parts)
                ahead = {key: whole.get(key) for key in keys}
            gathered = ahead[lead.key] or self._facts.gather(
                lead.key, limit=ARRANGED_MAX, timeout_s=SUMMARY_S, among=parts
            )
            if not (gathered.tasks or gathered.is_whole):
                raise Unavailable("The task history did not answer in time. Try again.")
            covered.add(lead.key)
            summary = self._summary(gathered, list(parts), covered, drops)
            if summary and summary.progress.total > 1 and state in {None, summary.state}:
                summaries.setdefault(summary.uuid, summary)
            if len(summaries) >= wanted.limit or self._clock.monotonic() > ends_at:
                if any(each.key not in covered for each in leads_left):
                    cursor = lead.position
                break
            gevent.sleep(YIELD_S)
        missing = [each for each in everyone if each not in parts]
        return WorkflowList(
            workflows=[*summaries.values()], cursor=cursor, missing_branches=missing
        )

    def _summary(
        self, gathered: Gathered, branches: list[BranchId], covered: set[str], drops: list[Span]
    ) -> Summary | None:
        """Return the row of a lead's workflow, and add the keys of its tasks to ``covered``."""
        tasks = list(gathered.tasks.values())
        ties = listing.ties_of(tasks)
        covered.update(ties.roots, ties.groups)
        if not tasks:
            return None  # the history has removed them meanwhile
        is_whole = gathered.is_whole and set(branches) >= set(self._telemetry.copies.needed())
        summary = listing.summary_of(tasks, is_whole=is_whole, now=self._clock.wall())
        if gathered.is_whole or len(tasks) <= ARRANGED_MAX:
            return listing.with_drops(summary, tasks, drops)
        parts = self._peers.ask_all(
            branches, self.workflow_tally_here, timeout_s=SUMMARY_S, ties=ties
        )
        tallies = [*chain.from_iterable(parts.values())]
        return listing.with_drops(listing.with_tallies(summary, tallies), tasks, drops, tallies)

    @remote(writes=False)
    def workflow_leads_here(
        self, wanted: TaskFilter, only_open: bool, *, timeout_s: float
    ) -> Leads:
        """Return the newest matching task of each key; ``only_open`` skips most ended workflows."""
        wanted = replace(wanted, limit=min(max(1, wanted.limit), LIMIT_MAX))
        return self._telemetry.known.leads(wanted, only_open=only_open, timeout_s=timeout_s)

    @remote(writes=False)
    def workflow_tally_here(self, ties: Ties, *, timeout_s: float) -> tuple[Tally, ...]:
        return tuple(self._telemetry.known.tally(ties, timeout_s=timeout_s))
