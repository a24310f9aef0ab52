"""Rule: has Redis dropped waiting tasks? It shows that only by comparison with an earlier look.

The same looks give the trend of its memory.
"""

from __future__ import annotations

from math import inf
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.base.text.words import counted
from cyme.models.inspection import RedisInfo
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.remedies import ToolLine

#: At the first look, a Redis this full has probably just evicted its last key.
FULL_PART: Final = 0.9

#: Fewer waiting tasks than this were probably done before a restart.
LOST_MIN: Final = 10

#: The most flushes that are remembered.
FLUSHES_MAX: Final = 50

#: A look is noted at most this many seconds after Redis has answered.
_BLUR_S: Final = 4.0


#: So many figures of its memory are kept, at least so many seconds apart. Older ones thin out.
SAMPLES_MAX: Final = 48
SAMPLE_S_MIN: Final = 10.0

#: A trend compares the least memory in this many parts of the samples, so a backlog is none.
PARTS: Final = 3


class Growth(NamedTuple):
    bytes_per_s: float
    span_s: float


class Drops(Struct, frozen=True, kw_only=True):
    """The looks at one Redis so far. The latest was ``at``, when ``depth`` messages waited.

    Attributes:
        lost: How many waited at the last look before a restart without data, at ``restarted_at``.
        flushes: The pairs of looks between which one of its databases was emptied lately.
        samples: The moments and the used bytes of some looks, the latest last.
    """

    info: RedisInfo = RedisInfo()
    at: float = -inf
    depth: int = 0
    evicted_at: float = -inf
    lost: int = 0
    restarted_at: float = -inf
    flushes: tuple[tuple[float, float], ...] = ()
    samples: tuple[tuple[float, int], ...] = ()

    def after(self, info: RedisInfo, depth: int, now: float) -> Drops:
        drops = replace(self, info=info, at=now, depth=depth, samples=self._sampled(info, now))
        is_known = self.at > -inf or info.used_part >= FULL_PART
        if is_known and info.evicted > self.info.evicted:
            drops = replace(drops, evicted_at=now)
        if self.at > -inf and info.flushes > self.info.flushes:
            lately = (each for each in self.flushes if now - each[1] < LATELY_S)
            drops = replace(drops, flushes=(*lately, (self.at, now))[-FLUSHES_MAX:])
        started_at = now - (inf if info.empty_start_s is None else info.empty_start_s)
        # The uptime is in whole seconds, so it misses a restart right after a look.
        is_other = bool(self.info.server) and info.server != self.info.server
        if started_at > (self.at - _BLUR_S if is_other else self.at + 1) and self.depth >= LOST_MIN:
            drops = replace(drops, lost=self.depth, restarted_at=started_at)
        return drops

    def _sampled(self, info: RedisInfo, now: float) -> tuple[tuple[float, int], ...]:
        samples = self.samples if info.server == self.info.server else ()
        if samples and now - samples[-1][0] < SAMPLE_S_MIN:
            return samples
        if len(samples) >= SAMPLES_MAX:
            half = SAMPLES_MAX // 2
            samples = (*samples[1:half:2], *samples[half:])
        return (*samples, (now, info.used_bytes))

    def growth(self) -> Growth | None:
        """Return the trend of the memory, if that has risen through all the samples."""
        size = len(self.samples) // PARTS
        if not size:
            return None
        middle = self.samples[size:-size]
        parts = (self.samples[:size], middle, self.samples[-size:])
        floors = [min(part, key=lambda sample: (sample[1], sample[0])) for part in parts]
        (first_at, first), (_, between), (last_at, last) = floors
        if not first < between < last:
            return None
        return Growth((last - first) / (last_at - first_at), self.at - self.samples[0][0])

    def may_have_flushed(self, earlier_s: float, later_s: float) -> bool:
        """Return whether a database may have been emptied between two ages, in seconds."""
        began = self.at - earlier_s - _BLUR_S
        ended = self.at - later_s + _BLUR_S
        return any(before <= ended and began <= after for before, after in self.flushes)

    def finding(self, broker: str, address: tuple[str, ...]) -> Finding | None:
        """Return the finding, if any; ``address`` has the options of ``redis-cli``."""
        evicted_s = self.at - self.evicted_at
        restarted_s = self.at - self.restarted_at
        policy = self.info.policy
        if evicted_s < LATELY_S and policy.startswith("allkeys"):
            return Finding(
                cause=Cause.BROKER_DROPS,
                broker=broker,
                reason=f"Redis is full and evicts keys ({policy}), so waiting tasks may be lost.",
                evidence=(Evidence(f"it evicted {counted(self.info.evicted, 'key')}", evicted_s),),
                command=ToolLine.SPARE_QUEUES.at(address),
                advice="Set maxmemory-policy to volatile-lru, also in redis.conf. Redis then "
                "refuses tasks once no key with an expiry is left. Better, give the cache a Redis "
                "of its own.",
            )
        if restarted_s < LATELY_S and self.info.empty_start_s is not None:
            return Finding(
                cause=Cause.BROKER_DROPS,
                broker=broker,
                reason="Redis has restarted without its data, so the waiting tasks are lost.",
                evidence=(Evidence(f"{self.lost} waited shortly before", restarted_s),),
                command=ToolLine.KEEP_DATA.at(address),
                advice="Switch appendonly on, also in redis.conf, and send the tasks again.",
            )
        return None
