"""The lasting address of the cluster: a name in DNS or at a load balancer.

The latest change wins. The branches keep serving the last few names, because a login that was
closed meanwhile learns the new name through an old one.
"""

from __future__ import annotations

from pathlib import Path
from urllib.parse import urlsplit

from cyme.base.greenlets.gather import Results
from cyme.controller.shared_list import SHARE_TIMEOUT_S, SharedList
from cyme.hosting.joining.rules import AddressChange, latest_changes
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.peers.remote import remote

_Changes = tuple[AddressChange, ...]


class ClusterAddress:
    """Keeps the address in a file, or in memory if ``path`` is None."""

    def __init__(self, path: Path | None, peers: Peers) -> None:
        self.path = path
        self.peers = peers
        self._list = SharedList[AddressChange](
            what="lasting address",
            path=self.path,
            items_type=_Changes,
            merged=latest_changes,
            peers=self.peers,
            exchange=self._exchange,
        )

    def load(self, initial: str | None) -> None:
        """Read the file. ``initial`` applies to a cluster that has never had an address."""
        self._list.load()
        if initial is not None and not self._list.items:
            self._list.merge([AddressChange(0.0, initial)], must_write=False)

    @property
    def current(self) -> str | None:
        """The host and the port, or None."""
        return (self._list.items[-1].address or None) if self._list.items else None

    def hosts(self) -> tuple[str, ...]:
        """Return the hosts of the current address and of the last ones."""
        hosts = (urlsplit(f"//{each.address}").hostname for each in self._list.items)
        return tuple(filter(None, hosts))

    def change(self, address: str | None, now: float) -> None:
        self._list.share()
        at = max([now, *(each.at + 1 for each in self._list.items)])
        self._list.merge([AddressChange(at, address or "")])
        self._list.share()

    def share(self) -> None:
        self._list.share()

    def lacking(self) -> list[BranchId]:
        """Return the present branches that have not confirmed the address."""
        return sorted(set(self.peers.others()) - self._list.confirmed())

    @remote(writes=False)  # merging twice changes nothing
    def merge_address_here(self, changes: _Changes) -> _Changes:
        return self._list.merge(changes, must_write=False)

    def _exchange(self, branches: list[BranchId], ours: _Changes) -> Results[BranchId, _Changes]:
        call = self.merge_address_here
        return self.peers.ask_all(branches, call, changes=ours, timeout_s=SHARE_TIMEOUT_S)
