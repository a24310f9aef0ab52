"""The lease for a broker that cannot store one. The branches agree on its holder themselves.

The holder is the first branch of a ranking that asks for the lease. Before it sends, it takes the
lease and the moments from all other branches. It stores the moments before it publishes, in a file
and on the next branches of the ranking.

So two branches send a run only if they cannot reach each other. A holder that dies between storing
and publishing loses the runs of that moment.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Final

from cyme.base.clock import Clock
from cyme.base.greenlets.threads import in_thread
from cyme.brokers.keys import channel_name
from cyme.brokers.relay import Relay
from cyme.brokers.schedules.interfaces import LeaseRequest, Outgoing
from cyme.errors import BrokerUnavailable, NotFound
from cyme.models.moments import Moments, moments_of
from cyme.models.records import BranchId, Broker
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.store.files import replace_file

#: The timeout of a call to another branch about a lease or its moments, in seconds.
LEASE_CALL_TIMEOUT_S: Final = 1.0
SEND_TIMEOUT_S: Final = 20.0

#: A branch counts as a candidate for this many seconds after it asked for the lease or used it.
CANDIDATE_S: Final = 30.0
#: The number of other branches that get a copy of the moments.
COPIES: Final = 2
#: One request to the application has at most this many runs.
BATCH: Final = 50


class ClusterLeases:
    """The leases of this branch, and the moments that it knows. Their keys name apps."""

    def __init__(self, file: Path, peers: Peers, relay: Relay, clock: Clock) -> None:
        self.file = file
        self.peers = peers
        self.relay = relay
        self.clock = clock
        self.moments: Moments = Moments()
        self.leases: dict[str, ClusterLease] = {}

    def load(self) -> None:
        with suppress(OSError):
            self.moments = moments_of(self.file.read_bytes())

    def merge(self, moments: Moments) -> None:
        self.moments = self.moments.merged(moments)

    def lease_of(self, broker: Broker) -> ClusterLease:
        lease = ClusterLease(self, broker, channel_name(broker))
        self.leases[lease.key] = lease
        return lease

    @remote(writes=False)
    def check_candidate_here(self, key: str) -> None:
        lease = self.leases.get(key)
        if lease is None or self.clock.monotonic() > lease.used_at + CANDIDATE_S:
            raise NotFound("This branch does not ask for the lease.")

    @remote(writes=True, is_idempotent=True)
    def give_up_lease_here(self, key: str) -> str:
        if key in self.leases:
            self.leases[key].release()
        return self.moments.as_text()

    @remote(writes=True, is_idempotent=True)
    def store_moments_here(self, moments: str) -> None:
        self.merge(moments_of(moments))
        with suppress(OSError):  # schedules go on when the disk is full
            in_thread(lambda: replace_file(self.file, self.moments.as_text()))


class ClusterLease:
    """The ``Lease`` port."""

    def __init__(
        self,
        leases: ClusterLeases,
        broker: Broker,
        key: str,
        used_at: float = -inf,
        is_held: bool = False,
        names_rejected_runs: bool = True,
    ) -> None:
        self.leases = leases
        self.broker = broker
        self.key = key
        self.used_at = used_at
        self.is_held = is_held
        self.names_rejected_runs = names_rejected_runs

    def take(self, request: LeaseRequest) -> Moments | None:  # noqa: ARG002 - no broker passes it on
        leases = self.leases
        peers = self.leases.peers
        self.is_held = False
        if not self._is_first():
            return None
        theirs = peers.ask_all(
            peers.others(), leases.give_up_lease_here, key=self.key, timeout_s=LEASE_CALL_TIMEOUT_S
        )
        for text in theirs.values():
            leases.merge(moments_of(text))
        self._check_broker()
        self.is_held = True
        return leases.moments

    def send(self, runs: Sequence[Outgoing], moments: Moments) -> Mapping[str, str] | None:
        leases = self.leases
        peers = self.leases.peers
        if runs:
            self._check_broker()  # during an outage, runs wait as they do on other brokers
        if not self.renew():
            return None
        leases.merge(moments)
        # The application may send runs by itself after this step, so it counts without runs too.
        copies = [each for each in peers.ranking(self.key) if each != peers.here][:COPIES]
        text = leases.moments.as_text()
        peers.ask_all(
            [peers.here, *copies],
            leases.store_moments_here,
            moments=text,
            timeout_s=LEASE_CALL_TIMEOUT_S,
        )
        refused: dict[str, str] = {}
        for begin in range(0, len(runs), BATCH):
            tasks = [each.task for each in runs[begin : begin + BATCH]]
            messages = [json.loads(each.as_text()) for each in tasks]
            try:
                reasons = leases.relay.at_broker(
                    self.broker, "publish", messages, timeout_s=SEND_TIMEOUT_S
                )
            except BrokerUnavailable as exc:
                reasons = [f"the broker did not confirm it: {exc.reason}"] * len(tasks)
            refused |= {each.id: why for each, why in zip(tasks, reasons, strict=True) if why}
        return refused

    def renew(self) -> bool:
        return self._is_first() and self.is_held

    def requests(self) -> Sequence[LeaseRequest]:
        return ()

    def release(self) -> None:
        self.is_held = False

    def close(self) -> None:
        self.release()
        if self.leases.leases.get(self.key) is self:
            del self.leases.leases[self.key]

    def _is_first(self) -> bool:
        leases = self.leases
        peers = self.leases.peers
        self.used_at = leases.clock.monotonic()
        leases.leases[self.key] = self

        def check(branch: BranchId) -> None:
            peers.ask(
                branch, leases.check_candidate_here, key=self.key, timeout_s=LEASE_CALL_TIMEOUT_S
            )

        return peers.in_charge(self.key, check) == peers.here

    def _check_broker(self) -> None:
        self.leases.relay.at_broker(self.broker, "depths", [], timeout_s=SEND_TIMEOUT_S)
