"""The times up to which the runs of schedules were sent on one broker.

The broker stores these moments with the lease. Each app has its own moment, so a holder that does
not know an app, or cannot send for it, does not skip its runs.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from heapq import nlargest
from operator import itemgetter
from typing import Final, NamedTuple

from msgspec import Struct, field

from cyme.models.records import App
from cyme.values import replace

#: Maximum number of moments. Beyond it, the oldest are dropped.
MOMENTS_MAX: Final = 20_000

#: An app's moment is dropped if it has not advanced for this many seconds.
MOMENT_RETENTION_S: Final = 30 * 86_400.0

#: Maximum number of checkpoints. Each takes about 100 bytes in every commit.
CHECKPOINTS_MAX: Final = 500

#: A checkpoint counts for this many seconds. An equal schedule that is created later begins anew.
CHECKPOINT_LIFE_S: Final = 3600.0

#: The times of a checkpoint go into a record, so they must be dates. This one is in the year 5138.
_LAST_TIME: Final = 1e11


def app_key(app: App) -> str:
    """Return the key of an app's moment. It differs for an app of that name in another cluster."""
    return f"{app.name}@{app.created_at:.3f}"


def schedule_key(app: str, schedule: str) -> str:
    """Return the key of a schedule that is ahead of the others of the app with the key ``app``."""
    return f"{app}/{schedule}"


class Checkpoint(NamedTuple):
    """The progress of a schedule, for other clusters that have an equal one."""

    until: float  # its runs have been sent until then
    sender: str  # the key of its app in the cluster that sent last
    created_at: float  # this field of the schedule determines the ids of its runs
    since: float  # and this one their rhythm


class Moments(Struct, frozen=True):
    """All runs that were due until these moments have been sent; seconds since 1970 UTC.

    Attributes:
        by_key: The moment of each app, and of each schedule that is ahead of its app.
        floor: The moment of all apps, written by a release that stores only one; 0 for none.
        checkpoints: By the fingerprint of each schedule.
    """

    by_key: Mapping[str, float] = field(default_factory=dict)
    floor: float = 0.0
    checkpoints: Mapping[str, Checkpoint] = field(default_factory=dict)

    @property
    def until(self) -> float:
        """The latest moment; 0 if there is none. A release that reads only one starts there."""
        return max([self.floor, *self.by_key.values()])

    def of(self, key: str) -> float:
        """Return the moment of a key; 0 if the broker has none."""
        return max(self.by_key.get(key, 0.0), self.floor)

    def merged(self, other: Moments) -> Moments:
        """Return the later moment of each key."""
        moments = replace(self, floor=max(self.floor, other.floor))
        return moments.advanced(other.by_key).with_checkpoints(other.checkpoints)

    def checkpoint(self, fingerprint: str, now: float) -> Checkpoint | None:
        found = self.checkpoints.get(fingerprint)
        return found if found and abs(now - found.until) < CHECKPOINT_LIFE_S else None

    def with_checkpoints(self, moved: Mapping[str, Checkpoint]) -> Moments:
        """Return the moments with some checkpoints moved forward; none ever moves back."""
        later = {key: max(new, self.checkpoints.get(key, new)) for key, new in moved.items()}
        oldest = min((each.until for each in moved.values()), default=0.0) - CHECKPOINT_LIFE_S
        kept = [each for each in {**self.checkpoints, **later}.items() if each[1].until > oldest]
        return replace(self, checkpoints=dict(nlargest(CHECKPOINTS_MAX, kept, key=itemgetter(1))))

    def advanced(self, moved: Mapping[str, float]) -> Moments:
        """Return the moments with some moved forward; none ever moves back."""
        moments = dict(self.by_key)
        for key, moment in moved.items():
            moments[key] = max(moment, moments.get(key, 0.0))
        # Measure from the moved moments, so that a wrong clock elsewhere cannot drop them.
        oldest = min(moved.values(), default=0.0) - MOMENT_RETENTION_S
        kept = [
            (key, moment)
            for key, moment in moments.items()
            if moment > oldest
            and not ("/" in key and moment <= moments.get(key.split("/")[0], 0.0))
        ]
        if len(kept) > MOMENTS_MAX:
            kept = nlargest(MOMENTS_MAX, kept, key=itemgetter(1))
        return replace(self, by_key=dict(kept))

    def as_text(self) -> str:
        """Return the moments as JSON; ``moments_of`` reads it."""
        stored = {"until": self.until, "floor": self.floor, "moments": self.by_key}
        return json.dumps({**stored, "checkpoints": self.checkpoints})


def moments_of(text: str | bytes) -> Moments:
    """Parse the moments that any release has stored. Invalid text gives no moments."""
    try:
        stored = json.loads(text)
        if "moments" not in stored:
            return Moments(floor=float(stored["until"]))
        by_key = {key: float(moment) for key, moment in stored["moments"].items()}
        checkpoints = {
            key: Checkpoint(float(until), str(sender), float(created_at), float(since))
            for key, (until, sender, created_at, since, *_) in stored.get("checkpoints", {}).items()
            if all(0 <= each < _LAST_TIME for each in (until, created_at, since))
        }
        return Moments(by_key, float(stored["floor"]), checkpoints)
    except (AttributeError, KeyError, TypeError, ValueError):
        return Moments()
