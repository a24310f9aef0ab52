"""Asks the owners of silent workers which server answers at their broker's address."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.brokers.monitors import Brokers
from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import BranchId, Instance
from cyme.peers.remote import remote

#: Maximum number of branches that are asked concurrently.
AT_A_TIME: Final = 16

#: The timeout for the owners of silent workers to name their server, in seconds.
SERVER_S: Final = 0.8


class ServerFactFinder(UseCases):
    def __init__(self, context: Context, brokers: Brokers) -> None:
        super().__init__(context)
        self._brokers = brokers

    def servers(self, instances: Sequence[Instance]) -> dict[str, str]:
        """Return the servers on which the owners of some instances poll their workers."""
        names = {each.owner: each.name for each in instances}

        def ask(owner: BranchId) -> str:
            return self._peers.ask(
                owner, self.server_here, instance=names[owner], timeout_s=SERVER_S
            )

        by_owner = for_all(names, ask, at_once_max=AT_A_TIME, timeout_s=SERVER_S)
        return {each.name: by_owner[each.owner] for each in instances if by_owner.get(each.owner)}

    @remote(writes=False)
    def server_here(self, instance: str, *, timeout_s: float) -> str:
        broker = self._find.broker_of(self._find.owned(instance))
        is_up = self._brokers.view_of(broker).up
        return self._brokers.control(broker).server(timeout_s=timeout_s) if is_up else ""
