"""Lends the instances of a branch that is cut off from their broker, and takes them back.

A loan is an ordinary move, so a branch of any release can borrow. The journal has the loans, so
they survive a restart. An instance that has moved again since stays where it is.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Final

from cyme.controller.use_cases import Context, UseCases
from cyme.hosting.placement.draining import Draining
from cyme.models.access import Caller, Role
from cyme.models.branches import INSTANCES_MAX
from cyme.models.records import BranchId, Instance
from cyme.store.journal.event import EventFilter
from cyme.watching.reachability.brokers import BrokerContacts
from cyme.watching.reachability.rules import Contact

#: The pause after a move that has failed or had no target, in seconds.
RETRY_S: Final = 30.0

_CALLER: Final = Caller(Role.OPERATOR, "reachability")


class Lending(UseCases):
    def __init__(self, context: Context, contacts: BrokerContacts, draining: Draining) -> None:
        super().__init__(context)
        self._contacts = contacts
        self._draining = draining
        self._rests_until = 0.0
        self._at_start = Contact(since=self._clock.monotonic())

    @cached_property
    def _loans(self) -> dict[str, object]:
        """The epoch with which each lent instance arrived at its borrower."""
        event_filter = EventFilter(kinds=("instance.lent",), branches=(self._peers.here,))
        events = self._journal.find(event_filter, INSTANCES_MAX)
        return {each.instance: each.data.get("epoch") for each in events if each.instance}

    def step(self, after_s: float) -> None:
        """Lend the instances that have been cut off for ``after_s``, and take others back."""
        if self._can_write() and self._clock.monotonic() >= self._rests_until:
            self._lend(after_s)
            self._take_back()

    def _lend(self, after_s: float) -> None:
        for broker, contact in self._contacts.contacts.items():
            if not contact.is_cut_for(after_s, self._clock.monotonic()):
                continue
            stranded = [
                each
                for each in self._records.instances_owned()
                if self._find.broker_of(each) == broker
                and self._find.effective(each).is_enabled is not False
            ]
            for each in self._move(stranded, contact.witnesses):
                self._loans[each.name] = each.epoch
                self._journal.record(
                    "instance.lent",
                    f"lent to branch {each.owner!r} until this one reaches {broker.masked_url}",
                    app=each.app,
                    instance=each.name,
                    epoch=each.epoch,
                )

    def _take_back(self) -> None:
        due = []
        for name, epoch in list(self._loans.items()):
            record = self._records.instance(name)
            if record is None or record.epoch != epoch:
                del self._loans[name]
            elif self._may_return(record):
                due.append(record)
        self._move(due, [self._peers.here])

    def _move(self, instances: Sequence[Instance], targets: Sequence[BranchId]) -> list[Instance]:
        moved = self._draining.move_to(targets, instances, _CALLER)
        if len(moved) < len(instances):
            self._rests_until = self._clock.monotonic() + RETRY_S
        return moved

    def _may_return(self, instance: Instance) -> bool:
        contact = self._contacts.contacts.get(self._find.broker_of(instance), self._at_start)
        return contact.is_steady(self._clock.monotonic())
