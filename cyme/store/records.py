"""The record store: the records of the cluster, durable and in memory.

Laws:

* A record is applied here only after it is durable: in this store or, if another branch answered
  with it, in that branch's (``learn``).
* The applied record is the merge of the known and the new one (``models.records.merging``), so
  a local change and an arriving one never undo each other.
* Two writes of one record never overlap, so each merges with the result of the other. ``learn``
  does not wait for writes, so a write merges again when it ends.
* Only a write switches greenlets, and only while it waits for its turn or for the store.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

from cyme.base.clock import Clock
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.errors import DeadlineExceeded, InvalidRequest, TooLarge
from cyme.models.records import (
    EPOCH_STAMP,
    App,
    Instance,
    Policy,
    Queue,
    Record,
    Release,
    Schedule,
    Stamp,
)
from cyme.models.records.merging import merged
from cyme.models.records.sync_items import Key, key_of
from cyme.models.records.tombstones import age_order, forgettable, is_old
from cyme.store.app_secrets import AppSecrets
from cyme.store.index import RecordIndex
from cyme.store.interfaces import Store
from cyme.store.locks import Changes
from cyme.values import replace

logger = logging.getLogger(__name__)

#: The most records of other branches in one merge.
MERGED_MAX = 1000
#: Beyond this many records of a kind, new ones of other branches are not merged. Tombstones are
#: counted separately against the same limit, so they take no room from live records.
HELD_MAX: Mapping[type[Record], int] = {
    App: 10_000,
    Instance: 100_000,
    Queue: 100_000,
    Schedule: 100_000,
    Release: 500_000,
    Policy: 100_000,
}

#: A record's stamp may be this many seconds ahead of this branch's clock.
#: A stamp far in the future would win over every later change.
CLOCK_AHEAD_S_MAX = 24 * 3600.0
#: The least time between two log lines about dropped records, in seconds.
DROPPED_LOG_PERIOD_S = 60.0
_DROPPED = "records of other branches are dropped"
#: The timeout of background writes, including the wait for their turn, in seconds.
_BACKGROUND_TIMEOUT_S = 30.0

#: Called with the records as they were applied, and whether they were written by this branch.
#: It must not switch greenlets.
Listener = Callable[[Sequence[Record], bool], None]

#: Called with records that were forgotten; it must not switch greenlets either.
ForgottenListener = Callable[[Sequence[Record]], None]


class RecordStore(RecordIndex):
    """The records of the cluster as this branch knows them, and the methods that change them.

    Methods that write raise the errors of ``Store``, and then change nothing in memory.
    """

    def __init__(self, store: Store, clock: Clock, branch_id: str, branch_dir: str = "") -> None:
        super().__init__(branch_id)
        self.branch_dir = branch_dir  # the bundles that records name are below it
        self.secrets = AppSecrets(self)
        self._store = store
        self._clock = clock
        self._last_stamp = EPOCH_STAMP
        self._listeners: list[Listener] = []
        self._forgotten_listeners: list[ForgottenListener] = []
        self._written = Changes(clock)
        self._being_written: set[Key] = set()
        self._learned: dict[Key, Record] = {}  # from other branches, not written here yet
        self._last_forgotten: dict[type[Record], Record] = {}  # the latest tombstone of each kind
        self._log = RateLimitedLog(logger, clock, period_s=DROPPED_LOG_PERIOD_S)
        self.loaded = False

    def load(self) -> None:
        self.apply(self._store.load())
        self.loaded = True
        logger.debug(
            "Read %d apps, %d instances, %d queues, %d schedules, %d releases and %d policies",
            *(self.count(kind, deleted=False) for kind in HELD_MAX),
        )

    def listen(self, listener: Listener) -> None:
        """Call ``listener`` after records are applied, in the order in which they are applied."""
        self._listeners.append(listener)

    def listen_forgotten(self, listener: ForgottenListener) -> None:
        """Call ``listener`` after tombstones, or records with impossible stamps, are forgotten."""
        self._forgotten_listeners.append(listener)

    def storage_fault(self) -> str | None:
        """Return why the database cannot be written now, or None."""
        return self._store.fault()

    def next_stamp(self) -> Stamp:
        """Return a stamp of this branch that is later than every one seen here."""
        self._last_stamp = self._last_stamp.next(int(self._clock.wall() * 1000), self.branch_id)
        return self._last_stamp

    def is_stamped_ahead(self) -> bool:
        """Return whether stamps are too far ahead for other branches, after a wrong clock."""
        return self._last_stamp.time_ms > self._stamp_ms_max()

    def _stamp_ms_max(self) -> float:
        return (self._clock.wall() + CLOCK_AHEAD_S_MAX) * 1000

    # --- writing --------------------------------------------------------------------------------

    def commit(self, records: Sequence[Record], timeout_s: float) -> list[Record]:
        """Make records of this branch durable, all or none, then apply them.

        Returns the records as they were applied: merged with what others wrote meanwhile.
        """
        deadline = self._clock.monotonic() + timeout_s
        with self._writing(records, deadline):
            after = self._merged(records)
            self._write([each for each in after if each != self.same(each)], deadline)
            after = self._merged(after)
            self._take_over(after)
            self._notify(after, here=True)
        return after

    def merge(self, records: Sequence[Record], timeout_s: float) -> list[Record]:
        """Make records of other branches durable where they are new, then apply them.

        Records may come in any order, at most ``MERGED_MAX`` at a time, and may be known already.
        Returns the records that were not merged: those over a limit, those that cannot be stored,
        those stamped too far ahead, and tombstones that this branch has already forgotten.
        """
        if len(records) > MERGED_MAX:
            raise TooLarge(f"{len(records)} records came at once; at most {MERGED_MAX} are merged.")
        deadline = self._clock.monotonic() + timeout_s
        newer = self._newer(records)
        if not newer:
            return []
        with self._writing(newer, deadline):
            newer = self._newer(newer)
            taken = self._acceptable(newer)
            try:
                self._write(taken, deadline)
            except InvalidRequest:
                taken = [each for each in taken if self._is_written(each, deadline)]
            taken = self._merged(taken)
            self._take_over(taken)
            self._notify(taken, here=False)
        keys = {key_of(each) for each in taken}
        return [each for each in newer if key_of(each) not in keys]

    def learn(self, records: Sequence[Record]) -> None:
        """Apply records that are durable on another branch; ``keep_learned`` stores them here.

        If this branch ends before that, sync recovers them.
        """
        taken = self._acceptable(self._newer(records))
        self._take_over(taken)
        self._notify(taken, here=False)
        self._learned.update({key_of(each): each for each in taken})

    def keep_learned(self) -> None:
        """Write the current version of every record that was learned since the last call.

        If that fails, the next call writes them.
        """
        learned = dict(self._learned)
        deadline = self._clock.monotonic() + _BACKGROUND_TIMEOUT_S
        with self._writing(learned.values(), deadline):
            current = (self.same(record) for record in learned.values())
            self._write([record for record in current if record is not None], deadline)
        for key, record in learned.items():
            if self._learned.get(key) is record:
                del self._learned[key]

    def apply(self, records: Iterable[Record]) -> None:
        """Apply records that are already durable, merged with the known ones."""
        self._take_over(self._merged(records))

    def prune(self, now: float) -> int:
        """Forget the oldest tombstones if there are too many, and return their number."""
        old = forgettable(self.records(), now)
        if not old:
            return 0
        with self._writing(old, self._clock.monotonic() + _BACKGROUND_TIMEOUT_S):
            # Meanwhile one may have been created again.
            old = [record for record in old if record == self.same(record)]
            self._store.forget(old)
            old = [record for record in old if record == self.same(record)]
            self._remove(old)
            self._last_forgotten |= {type(each): each for each in sorted(old, key=age_order)}
            for listener in self._forgotten_listeners:
                listener(old)
        return len(old)

    def stamp_anew(self, timeout_s: float) -> None:
        """Restamp the records that are stamped too far ahead, and publish them as written here.

        Call this only when the clock is right. Other branches have refused those records, and every
        later stamp would be ahead too.
        """
        deadline = self._clock.monotonic() + timeout_s
        latest_ms = self._stamp_ms_max()
        ahead = [record for record in self.records() if record.stamp.time_ms > latest_ms]
        with self._writing(ahead, deadline):
            ahead = [record for record in ahead if record == self.same(record)]
            plausible = (each.stamp for each in self.records() if each.stamp.time_ms <= latest_ms)
            stamp = max(plausible, default=EPOCH_STAMP)
            anew: list[Record] = []
            for record in ahead:
                stamp = stamp.next(int(self._clock.wall() * 1000), self.branch_id)
                anew.append(replace(record, stamp=stamp))
            self._write(anew, deadline)
            # Listeners must forget the old records first, because those would win a merge.
            for listener in self._forgotten_listeners:
                listener(ahead)
            self._take_over(anew)
            # Other records may have been written meanwhile, with stamps that are still ahead.
            self._last_stamp = max((each.stamp for each in self.records()), default=stamp)
            self._notify(anew, here=True)

    @contextmanager
    def _writing(self, records: Iterable[Record], deadline: float) -> Iterator[None]:
        """Lock the keys of these records against other writes."""
        keys = {key_of(record) for record in records}
        while not keys.isdisjoint(self._being_written):
            if not self._written.wait(deadline):
                raise DeadlineExceeded(
                    "Another write of the same did not end in time; nothing changed. Try again."
                )
        self._being_written |= keys
        try:
            yield
        finally:
            self._being_written -= keys
            self._written.announce()

    def _take_over(self, records: Iterable[Record]) -> None:
        for record in records:
            self.secrets.note(record)
            self._put(record)
            self._last_stamp = max(self._last_stamp, record.stamp)

    def _merged(self, records: Iterable[Record]) -> list[Record]:
        """Return the records merged with the known ones, and with each other."""
        after: dict[Key, Record] = {}
        for record in records:
            key = key_of(record)
            after[key] = merged(after.get(key) or self.same(record), record)
        return list(after.values())

    def _newer(self, records: Sequence[Record]) -> list[Record]:
        """Return the records that contain new information, merged with the known ones."""
        return [each for each in self._merged(records) if each is not self.same(each)]

    def _acceptable(self, records: Sequence[Record]) -> list[Record]:
        """Return the records of other branches that this one merges.

        A tombstone that this branch has forgotten is skipped, unless it deletes a known record.
        Otherwise, branches would pass it back and forth forever.
        """
        now = self._clock.wall()
        latest_ms = self._stamp_ms_max()
        room = {
            (kind, deleted): most - self.count(kind, deleted=deleted)
            for kind, most in HELD_MAX.items()
            for deleted in (False, True)
        }
        accepted = []
        for record in records:
            stored = self.same(record)
            if stored is None and self._is_forgotten(record, now):
                continue
            if record.stamp.time_ms > latest_ms:
                # It would push all later stamps of this branch ahead too.
                self._log.warn(
                    _DROPPED, "a timestamp is more than a day ahead of this machine's clock"
                )
                continue
            if stored is None:
                kind = type(record), record.deleted
                if room[kind] <= 0:
                    self._log.warn(_DROPPED, "the limit on the number of records is reached")
                    continue
                room[kind] -= 1
            accepted.append(record)
        return accepted

    def _is_forgotten(self, record: Record, now: float) -> bool:
        last = self._last_forgotten.get(type(record))
        return last is not None and is_old(record, now) and age_order(record) <= age_order(last)

    def _is_written(self, record: Record, deadline: float) -> bool:
        """Write one record of another branch; return whether it could be stored."""
        try:
            self._write([record], deadline)
        except InvalidRequest as exc:
            self._log.warn(_DROPPED, exc.detail)
            return False
        return True

    def _write(self, records: Sequence[Record], deadline: float) -> None:
        if not records:
            return
        left_s = deadline - self._clock.monotonic()
        if left_s <= 0:
            raise DeadlineExceeded("There was no time left to write; nothing changed. Try again.")
        self._store.write(records, timeout_s=left_s)

    def _notify(self, records: Sequence[Record], *, here: bool) -> None:
        if records:
            for listener in self._listeners:
                listener(records, here)
