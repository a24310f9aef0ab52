"""Releases: which settings and which code each worker of an app runs with.

A release has two revisions, ``before`` and ``after``, and admits instances to ``after`` step by
step. ``cyme.watching.releases`` chooses the steps. This package defines what the record means
(``meaning``), how a release starts and what it writes into its app (``steps``), and what a rollback
restores (``undoing``, ``restoring``). Other packages import all names from here.

Laws:

* Only the release with the highest number counts. It decides what every worker is started with.
* A worker gets all of one revision and nothing of the other.
* A release starts from the last revision that all workers ran with, never from an unfinished one.
* A caller who changes the app reads the change back at once. A deploy changes the app when it is
  done.
* A release never overwrites a caller's change of the app.
* From its first deploy on, an app's revisions name the directories that its links led to. A link
  that moves then changes nothing until a deploy, or a requested restart, follows it.

Why this is safe without consensus:

1. The whole state of a release is one record. ``revision_for`` is a function of the latest release
   that a branch knows and of the instance's name. So a branch follows exactly one release, and it
   starts a worker with exactly one revision, however old its knowledge is.
2. Records merge by a least upper bound in which the state only moves forward. Two branches that
   drive one release at once, as in a partition, write steps that both were allowed to take. When
   they meet, all branches keep the same step.
3. A release writes its app with the least possible stamp, so a concurrent write of a caller wins.
   Afterwards the app and the release may disagree. ``is_overtaken`` detects that, and the
   difference becomes the next release.

Two limits remain. During a partition each side follows the latest release that it knows. And a
branch that learns of an app's very first change before it learns of the release restarts its
workers one at a time, without a first worker.
"""

from cyme.models.releases.attached import (
    PLATFORM,
    PLATFORM_ADVICE,
    Verdict,
    is_baseline,
    labelled,
    verdict_of,
)
from cyme.models.releases.meaning import (
    EVERYONE,
    FAILURE_SHOWN_S,
    OPEN,
    affects,
    common_revision,
    current,
    has_gone_wrong,
    is_admitted,
    is_blocked,
    is_diagnosed,
    is_overtaken,
    is_paced,
    is_pending,
    needs_attention,
    needs_driver,
    on_trial,
    released,
    restarts_workers,
    revision_for,
    rollback_purpose,
    why_changed,
)
from cyme.models.releases.restoring import CodeState, History
from cyme.models.releases.steps import (
    BUILDING,
    LOADING,
    Writer,
    changed,
    deployed,
    going_back,
    is_cut_short,
    new_release,
    starting,
    stepping,
    superseded,
    taken_back,
)
from cyme.models.releases.task_names import TASK_NAMES_MAX, AwaitedTasks, awaited_tasks
from cyme.models.releases.undoing import (
    can_go_back,
    completed,
    is_undone,
    last_change,
    moved_links,
    not_undone,
    rolled_back,
    undoable,
    undone_by,
    way_back,
)
from cyme.models.releases.values import (
    COMPARISON,
    LOST_DATA,
    SAME_CODE,
    STRANDING,
    WATCH_S,
    CodeLocation,
    CodeLocations,
    RolloutOptions,
    by_name,
    grouped,
    part_size,
    read_part,
)

__all__ = [
    "WATCH_S",
    "COMPARISON",
    "SAME_CODE",
    "STRANDING",
    "LOST_DATA",
    "RolloutOptions",
    "CodeLocation",
    "CodeLocations",
    "read_part",
    "part_size",
    "grouped",
    "by_name",
    "EVERYONE",
    "OPEN",
    "FAILURE_SHOWN_S",
    "is_admitted",
    "on_trial",
    "revision_for",
    "why_changed",
    "released",
    "affects",
    "is_paced",
    "is_pending",
    "common_revision",
    "current",
    "is_diagnosed",
    "is_blocked",
    "has_gone_wrong",
    "needs_attention",
    "is_overtaken",
    "needs_driver",
    "restarts_workers",
    "BUILDING",
    "LOADING",
    "Writer",
    "changed",
    "deployed",
    "new_release",
    "is_cut_short",
    "starting",
    "superseded",
    "stepping",
    "going_back",
    "taken_back",
    "undoable",
    "is_undone",
    "can_go_back",
    "rolled_back",
    "moved_links",
    "way_back",
    "not_undone",
    "completed",
    "last_change",
    "undone_by",
    "rollback_purpose",
    "TASK_NAMES_MAX",
    "AwaitedTasks",
    "awaited_tasks",
    "CodeState",
    "History",
    "PLATFORM",
    "PLATFORM_ADVICE",
    "Verdict",
    "is_baseline",
    "labelled",
    "verdict_of",
]
