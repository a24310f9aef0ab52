"""The mutes of the cluster, as one branch knows them."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from cyme.base.clock import Clock
from cyme.controller.shared_list import SHARE_TIMEOUT_S, SharedList
from cyme.errors import Conflict, NotFound, Remedy
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.store.group_releases import foremost_release
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.watching.mutes.rules import MUTES_MAX, Mute, crowded_out, merged

_TICK_S: Final = 0.001


class SharedMutes:
    """Keeps the mutes in a file, or in memory if ``path`` is None."""

    def __init__(
        self, path: Path | None, *, records: RecordStore, peers: Peers, clock: Clock
    ) -> None:
        self._records = records
        self._clock = clock
        self._shared = SharedList[Mute](
            what="mutes",
            path=path,
            items_type=tuple[Mute, ...],
            merged=lambda ours, theirs: merged(ours, theirs, now=clock.wall()),
            peers=peers,
            exchange=lambda branches, ours: peers.ask_all(
                branches, self.merge_mutes_here, mutes=ours, timeout_s=SHARE_TIMEOUT_S
            ),
        )

    def lasting(self) -> list[Mute]:
        """Return the mutes that have not ended."""
        self._shared.load()
        now = self._clock.wall()
        return [each for each in self._shared.items if each.lasts(now, self._release_of)]

    def _release_of(self, app: str) -> int:
        release = foremost_release(self._records, app)
        return 0 if release is None else release.number

    def put(self, mute: Mute) -> Mute:
        """Create a mute, or replace the one with the same cause, subject and app."""
        with self._shared.writing:
            for each in crowded_out(mute, self.lasting()):
                self._change(replace(each, until=0.0, note=""))
            if sum(each.id != mute.id for each in self.lasting()) >= MUTES_MAX:
                raise Conflict(
                    f"Cyme keeps at most {MUTES_MAX} mutes. End one, or mute a cause without a "
                    "subject."
                )
            return self._change(mute)

    def end(self, mute_id: str) -> Mute:
        with self._shared.writing:
            for each in self.lasting():
                if each.id == mute_id:
                    return self._change(replace(each, until=0.0, note=""))
        remedy = Remedy("list", name="mutes", text="GET /cluster/mutes/ lists them")
        raise NotFound.of("mute", mute_id, remedy, end=". It may have ended.")

    def share(self) -> None:
        """Exchange the mutes with the branches that lack them."""
        self._shared.load()
        self._shared.share()

    @remote(writes=False)  # merging twice changes nothing
    def merge_mutes_here(self, mutes: tuple[Mute, ...]) -> tuple[Mute, ...]:
        return self._shared.merge(mutes)

    def _change(self, mute: Mute) -> Mute:
        # The change must win, also if the clock of the last writer is ahead.
        later = (each.changed_at + _TICK_S for each in self._shared.items if each.id == mute.id)
        changed = replace(mute, changed_at=max([self._clock.wall(), *later]))
        self._shared.merge([changed])
        return changed
