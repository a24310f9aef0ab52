"""The facts about single tasks, and about the tasks of one name."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field

from cyme.models.task_events import Follower
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.ledger.outcomes import NameOutcomes

#: The name of a task that a worker must be running, although it has not reported one.
UNREPORTED: Final = "an unreported task"


class TroubledTask(Struct, frozen=True, kw_only=True):
    """A task that was delivered repeatedly, ended with its worker, or has reached no worker.

    Attributes:
        queue: Empty where the sender named only an exchange.
        deliveries: How often workers received it, not counting its own retries.
        starts: How many of those deliveries began to run. A restart hands the others on.
        at_s: The age of its latest event, in seconds.
        deaths: How many workers have died while they ran it, as far as that is counted.
    """

    uuid: str
    name: str
    instance: str = ""
    queue: str = ""
    deliveries: int = 1
    starts: int = 0
    at_s: float = 0.0
    deaths: int = 0


class DoubledTask(TroubledTask, frozen=True, kw_only=True):
    """A task that has succeeded more than once.

    Attributes:
        is_explained: Whether the worker of an earlier delivery has ended or lost its connection.
    """

    is_explained: bool = False


class LeftTask(TroubledTask, frozen=True, kw_only=True):
    """A task without an outcome, whose watched worker has been gone for ``at_s``.

    Attributes:
        may_run: Whether that worker has announced its shutdown, and so may still finish it.
        is_unacknowledged: Whether the broker shows that it still has the message.
    """

    may_run: bool = False
    is_unacknowledged: bool = False


class UnrunTask(TroubledTask, frozen=True, kw_only=True):
    """A task that a worker refused or found expired, or whose failure left others unsent.

    Attributes:
        succeeded_since: How many tasks of its name have succeeded since.
        is_usual: Whether tasks of its name fail now and then anyway.
        is_open: Whether it has been a finding, and its workflow has not gone on since.
        app: That of its worker; empty if it is not known.
    """

    exception: str = ""
    followers: tuple[Follower, ...] = ()
    is_revoked: bool = False
    succeeded_since: int = 0
    is_usual: bool = False
    is_open: bool = False
    app: str = ""


class RunsOnWorker(Struct, frozen=True, kw_only=True, gc=False):
    """The latest run times of a name on a worker; ``app`` is empty if it is unmanaged."""

    worker: str
    app: str = ""
    queue: str = ""
    runs_s: tuple[float, ...] = ()
    at: float = 0.0  # the end of the last one


class NameFacts(Struct, frozen=True, kw_only=True):
    """The tasks of one name; ``app`` and ``queue`` are those of the latest.

    Attributes:
        received: How many of the tasks that workers took last from their queue have this name.
        self_sent: How many of the recent tasks were sent by a task of this name, at once.
        repeated: How many of those had the arguments of several senders in a row.
        workers: The instances of the node names in ``errors``.
        deployed: The release that its app runs, if a rollback can undo it.
        withdrawn: The releases of its app that were rolled back.
        is_gate: Whether a release of its app has sent it to test the first worker.
        revoked: Its latest revoked tasks; none if an operator has cancelled half of them.
        beat_period_s: The longest time between two runs, if the application's own beat sends it.
    """

    name: str
    outcomes: NameOutcomes
    app: str = ""
    queue: str = ""
    received: int = 0
    self_sent: int = 0
    repeated: int = 0
    errors: Account = field(default_factory=lambda: Account("", ""))
    workers: Mapping[str, str] = field(default_factory=dict)
    deployed: Sides | None = None
    withdrawn: frozenset[int] = frozenset()
    runs: tuple[RunsOnWorker, ...] = ()
    revoked: tuple[SeenTask, ...] = ()
    beat_period_s: float | None = None
    is_limited: bool = False
    is_gate: bool = False


class DoubledSchedule(Struct, frozen=True, kw_only=True):
    """A periodic task with too many senders. ``name`` is empty unless Cyme has its schedule."""

    app: str
    name: str = ""
    task: str
    period_s: float
    beats: int = 1
    is_by_cluster: bool = False  # whether the other sender is another cluster, and not a beat


class FreshFailures(Struct, frozen=True):
    """The recent failures of a name that have not run again, and the successes since the first."""

    failed: int
    succeeded: int


class PutOff(Struct, frozen=True, kw_only=True):
    """The ids of a name's open tasks that wait in a way in which none that succeeded had to.

    Attributes:
        retrying: Those with more retries than any that succeeded.
        circling: Those of them with far more.
        polling: Those with several retries, if too few have succeeded for a comparison.
    """

    retrying: tuple[str, ...] = ()
    circling: tuple[str, ...] = ()
    polling: tuple[str, ...] = ()


class DueStep(Struct, frozen=True, kw_only=True):
    """A step of a workflow that no worker has reported, although it has been due for ``due_s``.

    Attributes:
        name: The name of its task; empty for a group.
        after: The id of the last task before it, whose name is ``after_name``.
        is_lost: Whether that task was lost with its worker. Otherwise, all of a chord succeeded.
        is_polled: Whether Celery still polls the results of the chord.
        uuid: Its id; empty for a group, and if Celery has not chosen one yet.
        is_open: Whether it has been a finding, and has not come since.
    """

    name: str
    after: str
    after_name: str
    app: str = ""
    due_s: float
    is_lost: bool = False
    is_polled: bool = False
    uuid: str = ""
    is_open: bool = False
