"""Asks other branches about a broker that this branch cannot connect to."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.base.runtime.timers import timer_s
from cyme.base.text.words import listed
from cyme.brokers.interfaces import Inspections
from cyme.brokers.keys import broker_key
from cyme.brokers.monitors import Brokers
from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import BranchId, Broker
from cyme.peers.remote import remote
from cyme.watching.collecting.collector import Collecting
from cyme.watching.reachability.rules import Contact, is_shared

#: Seconds between two checks. They cost nothing while all brokers answer.
REACHABILITY_PERIOD_S: Final = timer_s(5.0)

#: So many other branches try a broker, and the timeout of their answers in seconds.
WITNESSES_MAX: Final = 3
REACH_TIMEOUT_S: Final = 3.0

#: A branch leads a broker again this many seconds after its last report of a cut.
LEAD_AGAIN_AFTER_S: Final = 30.0


class BrokerContacts(UseCases):
    """Keeps this branch's contact with the brokers that it has lost."""

    def __init__(
        self, context: Context, brokers: Brokers, inspections: Inspections, collecting: Collecting
    ) -> None:
        super().__init__(context)
        self._brokers = brokers
        self._inspections = inspections
        self._collecting = collecting
        self.contacts: Mapping[Broker, Contact] = {}
        self._has_reported = False

    def witnesses(self, broker: Broker, *, timeout_s: float) -> tuple[BranchId, ...]:
        """Return other branches that use a broker: those of the last check, or else fresh ones."""
        contact = self.contacts.get(broker)
        return contact.witnesses if contact and contact.witnesses else self._ask(broker, timeout_s)

    def _ask(self, broker: Broker, timeout_s: float) -> tuple[BranchId, ...]:
        if not is_shared(broker):
            return ()
        key = broker_key(broker)
        able = self._peers.ranking(key, lambda it: it.is_alive and it.id != self._peers.here)
        # Branches that are cut off themselves come last.
        asked = sorted(able, key=self._collecting.choice.cut_off(key).__contains__)[:WITNESSES_MAX]
        call = self.reaches_broker_here
        answers = self._peers.ask_all(asked, call, broker=broker, timeout_s=timeout_s)
        return tuple(sorted(branch for branch, reaches in answers.items() if reaches))

    @remote(writes=False)
    def reaches_broker_here(self, broker: Broker, *, timeout_s: float) -> bool:
        return not self._fault(broker, timeout_s)

    def _fault(self, broker: Broker, timeout_s: float) -> str:
        """Return why this branch cannot connect. A broker that refuses something was reached."""
        failure = self._inspections.inspect(broker, (), timeout_s=timeout_s).failure
        return failure.reason if failure and failure.kind.is_unreached else ""

    def check(self) -> None:
        """Check the brokers that are lost, and report the cuts to the other branches."""
        now = self._clock.monotonic()
        in_use = self._collecting.choice.keys_in_use()
        contacts = {
            broker: contact
            for broker, contact in self.contacts.items()
            if broker_key(broker) in in_use and not contact.is_forgotten(now)
        }
        lost = {broker for broker, contact in contacts.items() if contact.fault} | {
            broker
            for broker, view in self._brokers.views()
            if view.up is False and is_shared(broker) and broker_key(broker) in in_use
        }

        def checked(broker: Broker) -> Contact:
            # This branch tries last, or a broker that has just returned would look like a cut.
            witnesses = self._ask(broker, REACH_TIMEOUT_S)
            fault = self._fault(broker, REACH_TIMEOUT_S)
            return contacts.get(broker, Contact(since=now)).after(now, fault, witnesses)

        self.contacts = contacts | for_all(lost, checked, timeout_s=3 * REACH_TIMEOUT_S)
        self._report()

    def _report(self) -> None:
        keys = tuple({broker_key(it) for it, contact in self.contacts.items() if contact.witnesses})
        if keys or self._has_reported:
            self._has_reported = bool(keys)
            self._peers.ask_all(
                self._peers.present(),
                self.note_cut_here,
                branch=self._peers.here,
                keys=keys,
                unaware=(),
                timeout_s=REACH_TIMEOUT_S,
            )

    @remote(writes=False)
    def note_cut_here(
        self,
        branch: BranchId,
        keys: tuple[str, ...],
        unaware: tuple[BranchId, ...],  # noqa: ARG002 - Cyme 0.7 sends it, and requires it
    ) -> None:
        """Note all brokers that a branch is cut off from."""
        self._collecting.note_cut(branch, keys, for_s=LEAD_AGAIN_AFTER_S)

    def cut(self) -> str:
        """Describe the brokers that only this branch cannot reach; empty if there is none."""
        here = self._peers.here
        cuts = [
            f"{broker.masked_url} ({contact.fault}), which answers {listed(contact.witnesses)}"
            for broker, contact in self.contacts.items()
            if contact.witnesses
        ]
        return f"branch {here} cannot reach the broker {', nor '.join(cuts)}" if cuts else ""
