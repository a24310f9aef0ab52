"""The causes of findings, the kinds of alert, and the checks of the review.

Users write these names in mutes and in the rules of their pagers, so a released name never changes.
"""

from __future__ import annotations

from enum import Enum, StrEnum, auto
from math import inf
from typing import Final, Literal, Self

from msgspec import Struct

from cyme.models.unknown import OpenEnum

Screen = Literal[
    "", "alerts", "app", "branches", "failures", "instance", "queue", "schedule", "tasks"
]


class AlertKind(Struct, frozen=True):
    """How the alerts of one kind behave.

    Attributes:
        rank: A kind with a lower rank is more severe.
        fires_after_s: How long a finding must last. A broker is diagnosed every 30 s while it has
            work or a finding, so a longer delay takes two diagnoses that agree.
        over_after_s: How long the finding must be gone before the alert is resolved.
        screen: The screen of the page that the alert links to, if it has one of its own.
    """

    rank: float
    fires_after_s: float
    over_after_s: float
    screen: Screen = ""


class NamedAlert(StrEnum):
    """The kinds of alert that have a name of their own. Any other has the name of its cause."""

    kind: AlertKind

    def __new__(cls, name: str, kind: AlertKind) -> Self:
        member = str.__new__(cls, name)
        member._value_ = name
        member.kind = kind
        return member

    BROKER_LOST = "broker-lost", AlertKind(10, 15, 30)
    RESULT_BACKEND_LOST = "result-backend-lost", AlertKind(30, 35, 10)
    INSTANCE_DISABLED = "instance-disabled", AlertKind(110, 0, 10, "instance")
    INSTANCE_UNRESPONSIVE = "instance-unresponsive", AlertKind(120, 60, 30, "instance")
    QUEUE_UNCONSUMED = "queue-unconsumed", AlertKind(130, 35, 30, "queue")
    QUEUE_STUCK = "queue-stuck", AlertKind(140, 35, 35)
    TASKS_NOT_RUN = "tasks-not-run", AlertKind(160, 0, 10, "tasks")
    SCHEDULE_DOUBLED = "schedule-doubled", AlertKind(230, 0, 35)


class Ends(Enum):
    """The evidence that ends a finding.

    A rule that reads a state, such as a paused queue, is right at each look. A rule that infers a
    fault from rates and ages can miss it at one look, so its finding needs evidence of a recovery.
    """

    WITH_ITS_RULE = auto()
    WHEN_WORK_MOVES = auto()
    WHEN_QUEUE_DRAINS = auto()
    WHEN_ITS_TASKS_MOVE = auto()


class Blame(Enum):
    """When a new finding counts against a release, which ``releases.rules.blame`` then fails.

    ``BY_THE_TRIAL`` leaves the fault to the release's trial. Such a finding compares a task with
    its past, so it would blame the release for an outage that hits the old workers too. It also
    needs more failures than a rare task has during a trial, and a minute for a task that hangs.
    """

    IF_ON_NEW_WORKERS = auto()
    IF_NEW_WORKERS_LAG = auto()
    BY_THE_TRIAL = auto()
    NEVER = auto()


class Entry(Struct, frozen=True):
    """What follows from a cause.

    It gives an alert by the name of its kind. An ``AlertKind`` in that place declares a new kind,
    which has the name of the cause.

    Attributes:
        raises: The alert that a finding of a broker's diagnosis raises.
        observed: The alert that a branch's own finding raises.
        if_uncertain: The alert that takes the place of ``observed`` for an uncertain finding.
        needs_events: Whether dropped events can feign the cause.
    """

    raises: AlertKind | str = ""
    observed: AlertKind | str = ""
    if_uncertain: str = ""
    ends: Ends = Ends.WITH_ITS_RULE
    blame: Blame = Blame.IF_ON_NEW_WORKERS
    needs_events: bool = False


_STUCK: Final = NamedAlert.QUEUE_STUCK
_UNCONSUMED: Final = NamedAlert.QUEUE_UNCONSUMED
_NOT_RUN: Final = NamedAlert.TASKS_NOT_RUN
_LEAK: Final = AlertKind(250, 0, 60)
_MOVES: Final = Ends.WHEN_WORK_MOVES
_DRAINS: Final = Ends.WHEN_QUEUE_DRAINS
_IF_LAGGING: Final = Blame.IF_NEW_WORKERS_LAG
_BY_TRIAL: Final = Blame.BY_THE_TRIAL
_NEVER: Final = Blame.NEVER


class Cause(OpenEnum):
    """The cause of a problem. A cause is listed before the causes that it explains.

    A branch of 0.7 refuses a diagnosis with a cause that it lacks, so a cause that 0.8 adds must
    travel in ``Finding.newer_cause``.
    """

    entry: Entry

    def __new__(cls, name: str, entry: Entry) -> Self:
        member = str.__new__(cls, name)
        member._value_ = name
        member.entry = entry
        return member

    BROKER_AWAY = "broker-away", Entry(observed=NamedAlert.BROKER_LOST, blame=_NEVER)
    BROKER_FULL = "broker-full", Entry(NamedAlert.BROKER_LOST, blame=_NEVER)
    BROKER_MOVED = "broker-moved", Entry(AlertKind(20, 35, 35))
    BROKER_DROPS = "broker-drops", Entry(_NOT_RUN, blame=_NEVER)
    RESULT_BACKEND_DOWN = "result-backend-down", Entry(NamedAlert.RESULT_BACKEND_LOST)
    BRANCH_CUT_OFF = "branch-cut-off", Entry(observed=AlertKind(50, 0, 30, "branches"))
    PARTITION = "partition", Entry(observed=AlertKind(60, 10, 10, "branches"))
    BRANCH_FAILED = "branch-failed", Entry(observed=AlertKind(70, 0, 10, "branches"), blame=_NEVER)
    BRANCH_NOT_JOINED = "branch-not-joined", Entry(observed=AlertKind(80, 60, 0, "branches"))
    DATABASE_LOST = "database-lost", Entry(observed=AlertKind(40, 10, 10))
    APP_NOT_LOADING = (
        "app-not-loading",
        Entry(observed=AlertKind(90, 0, 10, "app"), blame=_BY_TRIAL),
    )
    RELEASE_FAILED = "release-failed", Entry(observed=AlertKind(100, 0, 10, "app"), blame=_NEVER)
    CONSUMER_TIMEOUT = "consumer-timeout", Entry(_STUCK)
    VISIBILITY_TIMEOUT = "visibility-timeout", Entry(_STUCK)
    TASK_ENDS_WORKERS = "task-ends-workers", Entry(_STUCK)
    TASK_LOOPS = "task-loops", Entry(_STUCK, ends=_DRAINS)
    WORKER_RESTARTS = "worker-restarts", Entry(_STUCK)
    TASKS_STRANDED = "tasks-stranded", Entry(_STUCK, blame=_NEVER)
    LIMIT_NOT_PERMITTED = "limit-not-permitted", Entry(_STUCK)
    QUEUE_PAUSED = "queue-paused", Entry(_UNCONSUMED, blame=_NEVER)
    INSTANCE_NOT_RUNNING = (
        "instance-not-running",
        Entry(
            _UNCONSUMED,
            observed=NamedAlert.INSTANCE_DISABLED,
            if_uncertain=NamedAlert.INSTANCE_UNRESPONSIVE,
            blame=_BY_TRIAL,
        ),
    )
    NO_CONSUMER = "no-consumer", Entry(_UNCONSUMED)
    SUBTASK_DEADLOCK = "subtask-deadlock", Entry(_STUCK, ends=_MOVES)
    PREFETCH_FULL = "prefetch-full", Entry(_STUCK, ends=_DRAINS, blame=_IF_LAGGING)
    CONSUMER_STALLED = "consumer-stalled", Entry(_STUCK, ends=_MOVES, needs_events=True)
    SLOTS_UNUSED = "slots-unused", Entry(_STUCK, ends=_DRAINS, blame=_IF_LAGGING, needs_events=True)
    TASKS_HELD = "tasks-held", Entry(_STUCK, ends=Ends.WHEN_ITS_TASKS_MOVE, blame=_IF_LAGGING)
    TASK_HANGS = "task-hangs", Entry(_STUCK, blame=_BY_TRIAL)
    WORKER_DIFFERS = "worker-differs", Entry(_STUCK, blame=_IF_LAGGING, needs_events=True)
    TASK_SLOWER = "task-slower", Entry(_STUCK, ends=_DRAINS, blame=_IF_LAGGING)
    TASK_FLOODS = "task-floods", Entry(_STUCK, ends=_DRAINS, blame=_IF_LAGGING, needs_events=True)
    QUEUE_FULL = "queue-full", Entry(_STUCK, blame=_IF_LAGGING)
    LIMIT_TOO_LOW = "limit-too-low", Entry(_STUCK, blame=_IF_LAGGING)
    SLOTS_BUSY = "slots-busy", Entry(_STUCK, ends=_DRAINS, blame=_IF_LAGGING, needs_events=True)
    UNMANAGED_WORKER = "unmanaged-worker", Entry(AlertKind(150, 0, 35), blame=_NEVER)
    NO_PROGRESS = "no-progress", Entry(_STUCK, ends=_MOVES, needs_events=True)
    FALLING_BEHIND = (
        "falling-behind",
        Entry(_STUCK, ends=_DRAINS, blame=_IF_LAGGING, needs_events=True),
    )
    # From here on, a cause concerns single tasks and stops no queue.
    QUEUE_SHARED = "queue-shared", Entry(_NOT_RUN, needs_events=True)
    TASK_NOT_REGISTERED = "task-not-registered", Entry(_NOT_RUN)
    MESSAGE_REFUSED = "message-refused", Entry(_NOT_RUN)
    TASKS_EXPIRED = "tasks-expired", Entry(_NOT_RUN, blame=_IF_LAGGING)
    SENT_ELSEWHERE = "sent-elsewhere", Entry(_STUCK)
    WORKFLOW_BROKEN = "workflow-broken", Entry(_NOT_RUN, blame=_BY_TRIAL)
    WORKFLOW_STALLED = "workflow-stalled", Entry(_NOT_RUN, needs_events=True)
    TASKS_FAILING = "tasks-failing", Entry(AlertKind(170, 0, 35, "failures"), blame=_BY_TRIAL)
    TASKS_DYING = "tasks-dying", Entry("tasks-failing", blame=_BY_TRIAL)
    TASKS_LOST = "tasks-lost", Entry(_NOT_RUN, blame=_BY_TRIAL)
    # A plain worker's task may raise Ignore on purpose, so this raises no alert.
    OUTCOMES_UNKNOWN = "outcomes-unknown", Entry(blame=_NEVER)
    TASKS_DOUBLED = "tasks-doubled", Entry(_STUCK)
    TASKS_DISCARDED = "tasks-discarded", Entry(_NOT_RUN, blame=_NEVER)
    TASKS_POSTPONED = "tasks-postponed", Entry(_NOT_RUN, blame=_NEVER)
    TASKS_STOPPED = "tasks-stopped", Entry(_NOT_RUN, blame=_NEVER, needs_events=True)
    SCHEDULE_NOT_SENT = (
        "schedule-not-sent",
        Entry(observed=AlertKind(200, 0, 10, "schedule"), blame=_NEVER),
    )
    BEAT_DOUBLED = (
        "beat-doubled",
        Entry(NamedAlert.SCHEDULE_DOUBLED, observed=AlertKind(240, 0, 10), blame=_NEVER),
    )
    DISK_NEARLY_FULL = "disk-nearly-full", Entry(observed=AlertKind(260, 0, 60))
    MEMORY_GROWING = "memory-growing", Entry(_LEAK, observed=_LEAK)
    SCALING_LIMITED = (
        "scaling-limited",
        Entry(observed=AlertKind(180, 60, 30, "app"), blame=_IF_LAGGING),
    )
    EVENTS_MISSING = "events-missing", Entry(AlertKind(270, 65, 35), blame=_NEVER)
    FAILURES_NOT_KEPT = "failures-not-kept", Entry(AlertKind(280, 35, 35), blame=_NEVER)
    # The next four stop no task, so they wake nobody.
    ADDITION_MISSING = "addition-missing", Entry(blame=_NEVER)
    BRANCH_FENCED = "branch-fenced", Entry()
    ROTATION_UNFINISHED = "rotation-unfinished", Entry()
    TOKENS_REFUSED = "tokens-refused", Entry()
    CLOCK_DIFFERS = "clock-differs", Entry(observed=AlertKind(290, 30, 30), blame=_NEVER)
    ALERT_UNDELIVERED = "alert-undelivered", Entry(observed=AlertKind(300, 10, 0, "alerts"))
    # From here on, a cause is an effect of others.
    SCHEDULE_LATE = (
        "schedule-late",
        Entry(observed=AlertKind(210, 0, 10, "schedule"), blame=_IF_LAGGING),
    )
    SCHEDULE_FAILING = (
        "schedule-failing",
        Entry(observed=AlertKind(220, 0, 10, "schedule"), blame=_BY_TRIAL),
    )
    WAITS_LONGER = "waits-longer", Entry(_STUCK, blame=_IF_LAGGING)
    QUEUE_DEEP = "queue-deep", Entry(observed=AlertKind(190, 30, 60, "queue"), blame=_IF_LAGGING)

    @classmethod
    def read(cls, text: str) -> Self:
        """Return a cause. One that only a later version knows raises no alert here."""
        cause = super().read(text)
        cause.entry = getattr(cause, "entry", Entry())
        return cause

    @property
    def raises(self) -> str:
        """The kind of alert for a finding of a broker's diagnosis; empty if there is none."""
        return self._name_of(self.entry.raises)

    @property
    def observed(self) -> tuple[str, ...]:
        """The kinds of alert for a branch's own finding. An uncertain one raises the last."""
        alerts = self.entry.observed, self.entry.if_uncertain
        return tuple(self._name_of(each) for each in alerts if each)

    def _name_of(self, alert: AlertKind | str) -> str:
        return str(self if isinstance(alert, AlertKind) else alert)


def _alert_kinds() -> dict[str, AlertKind]:
    kinds = {each.value: each.kind for each in NamedAlert}
    for cause in Cause:
        for alert in cause.entry.raises, cause.entry.observed:
            if isinstance(alert, AlertKind):
                kinds[cause.value] = alert
    return dict(sorted(kinds.items(), key=lambda each: each[1].rank))


#: All kinds of alert by their names, the most severe first.
ALERT_KINDS: Final = _alert_kinds()


def alert_kind(name: str) -> AlertKind:
    """Return a kind of alert. One that only a later version knows is the least severe."""
    return ALERT_KINDS.get(name) or AlertKind(inf, 0, 0)


class Check(StrEnum):
    """A check of the review, and what it says if it passes. A greater harm comes first."""

    if_passed: str

    def __new__(cls, name: str, if_passed: str) -> Self:
        member = str.__new__(cls, name)
        member._value_ = name
        member.if_passed = if_passed
        return member

    REDIS_FILLING = "redis-filling", "Redis has room, and does not fill up."
    EARLY_ACK = "early-ack", "No task that is acknowledged early gets lost with its workers."
    VISIBILITY_TIMEOUT_NEAR = (
        "visibility-timeout-near",
        "No run or countdown comes near the visibility timeout.",
    )
    CONSUMER_TIMEOUT_NEAR = (
        "consumer-timeout-near",
        "No run or countdown comes near the default consumer timeout.",
    )
    TOO_MANY_PROCESSES = (
        "too-many-processes",
        "The processes of each worker fit the limits of its container.",
    )
    INTERVAL_NEVER_DUE = "interval-never-due", "No interval of a beat is overdue."
    NO_TIME_LIMIT = "no-time-limit", "No task without a time limit runs far longer than usual."
    PERIODIC_OVERLAP = "periodic-overlap", "No periodic task overlaps with itself."
    SENT_BEFORE_COMMIT = "sent-before-commit", "No task misses a row that its retry finds."
    RETRY_WITHOUT_BACKOFF = "retry-without-backoff", "No task retries in bursts without back-off."
    SHORT_BEHIND_LONG = (
        "short-behind-long",
        "No short task waits behind a long task of another name.",
    )
    CELERY_TOO_OLD = (
        "celery-too-old",
        "The workers' Celery works with the next version of the broker.",
    )
