"""The snapshot of a task: its fields at one moment, as lists, replies and the history have them."""

from __future__ import annotations

from typing import Annotated

from msgspec import Struct

from cyme.watching.attempts.fields import Field, Kind, Scope, Shown, declarations_of

_CALL = Scope.CALL
_BEGINNING = Scope.BEGINNING
_OUTCOME = Scope.OUTCOME
_LISTS = Shown.IN_LISTS
_ALONE = Shown.ALONE


class TaskSnapshot(Struct, frozen=True, omit_defaults=True, gc=False):
    """A task as its events show it. The declaration of a field gives its row, reply and filter.

    Attributes:
        name: Its name; empty if no event with the name was seen.
        app: The app of the instance, or the one that the task was queued through; None if it is
            not known.
        instance: The instance that has it, or had it last; None if none took it yet, or if an
            unmanaged worker did.
        worker: Celery's node name of the worker that has it, or had it last; empty if none took
            it yet.
        queue: The queue that it was sent to; None if no event has reported it.
        state: Celery's name for its state (``PENDING``, ``RECEIVED``, ``STARTED``, ``SUCCESS``,
            ``FAILURE``, ``RETRY``, ``REVOKED`` or ``REJECTED``), or ``LOST`` or ``UNKNOWN``.
        at: The time of its latest event. All times are seconds since 1970 UTC.
        runtime_s: How long it ran, in seconds, once it has succeeded.
        exception: The exception of its failure or retry, truncated.
        url: For a queued URL, the requested URL without its query, user and password.
        root: The first task of the workflow that it belongs to; None if that is itself.
        parent: The task that sent it, or that it follows in a chain.
        release: Which release of the code its worker runs, if the worker reports that.
        place: The call in the application's code in which it failed.
        returned: Why it last returned to its queue from a dead worker.
        traceback: Where it failed. It is set only in a lookup by id.
        args: Its positional arguments, as ``ArgumentMask`` leaves them. None unless its app's
            settings allow showing them. The same holds for ``kwargs`` and ``result``.
        plan: As in ``TaskEvent``, like ``outer_group``. These and the earlier ``tries`` are set
            only in a lookup by id.
        cpu_s: As in ``Usage``, like ``peak_bytes`` and ``kept_bytes``, for its last run.
        due_at: When its last try could start at the earliest, if that is not ``sent_at``: its ETA,
            or the time of its retry.
        own_state: The last state that this try has reported itself, and ``progress`` its fields.
        shadow: The name that its sender has given this call. A filter by name finds that too.
        is_broadcast: Whether it is known that each worker of its queue gets a copy.
        is_expected: Whether its task has the exception of its failure in ``throws``.
    """

    uuid: Annotated[str, Field(Kind.ID, "uuid", shown=_LISTS)]
    name: Annotated[str, Field(Kind.LABEL, "name", _CALL, _LISTS, filter="names")] = ""
    app: Annotated[str | None, Field(Kind.LABEL, "app", _CALL, _LISTS, filter="apps")] = None
    instance: Annotated[
        str | None, Field(Kind.LABEL, "instance", shown=_LISTS, filter="instances")
    ] = None
    worker: Annotated[str, Field(Kind.LABEL, "worker", shown=_LISTS, filter="workers")] = ""
    queue: Annotated[str | None, Field(Kind.LABEL, "queue", _CALL, _LISTS, filter="queues")] = None
    state: Annotated[str, Field(Kind.LABEL, "state", shown=_LISTS, filter="states")] = "PENDING"
    at: Annotated[float, Field(Kind.MOMENT, shown=_LISTS)] = 0.0
    sent_at: Annotated[float | None, Field(Kind.MOMENT, "sent", _CALL, _LISTS)] = None
    received_at: Annotated[float | None, Field(Kind.MOMENT, "received", _BEGINNING, _LISTS)] = None
    started_at: Annotated[float | None, Field(Kind.MOMENT, "started", _BEGINNING, _LISTS)] = None
    ended_at: Annotated[float | None, Field(Kind.MOMENT, scope=_OUTCOME, shown=_LISTS)] = None
    runtime_s: Annotated[float | None, Field(Kind.SECONDS, "run_us", _OUTCOME, _LISTS)] = None
    exception: Annotated[str | None, Field(Kind.SHARED_TEXT, "exception", _OUTCOME, _LISTS)] = None
    retries: Annotated[int, Field(Kind.COUNT, "retries", shown=_LISTS)] = 0
    url: Annotated[str | None, Field(Kind.SHARED_TEXT, "url", _CALL, _LISTS)] = None
    root: Annotated[str | None, Field(Kind.ID, "root", _CALL, _ALONE)] = None
    parent: Annotated[str | None, Field(Kind.ID, "parent", _CALL, _ALONE)] = None
    group: Annotated[str | None, Field(Kind.ID, "in_group", _CALL)] = None
    resent_at: Annotated[float | None, Field(Kind.MOMENT)] = None
    release: Annotated[
        str | None, Field(Kind.LABEL, "release", shown=_LISTS, filter="releases")
    ] = None
    traceback: Annotated[
        str | None,
        Field(
            Kind.SHARED_TEXT,
            "traceback",
            _OUTCOME,
            _ALONE,
            is_for_operators=True,
            is_for_lookups=True,
        ),
    ] = None
    args: Annotated[str | None, Field(Kind.TEXT, "args", _CALL, _LISTS, is_for_operators=True)] = (
        None
    )
    kwargs: Annotated[
        str | None, Field(Kind.TEXT, "kwargs", _CALL, _LISTS, is_for_operators=True)
    ] = None
    place: Annotated[str | None, Field(scope=_OUTCOME)] = None
    plan: Annotated[str | None, Field(Kind.TEXT, "plan", _CALL, is_for_lookups=True)] = None
    outer_group: Annotated[
        str | None, Field(Kind.ID, "outer_group", _CALL, is_for_lookups=True)
    ] = None
    tries: Annotated[
        tuple[tuple[float, float, float, str], ...],
        Field(Kind.ROWS, "tries", _CALL, is_for_lookups=True),
    ] = ()
    returned: Annotated[str | None, Field(Kind.TEXT, "returned", _CALL, _LISTS)] = None
    cpu_s: Annotated[float | None, Field(Kind.SECONDS, "cpu_us", _OUTCOME, _ALONE)] = None
    peak_bytes: Annotated[int | None, Field(Kind.BYTES, "peak_kib", _OUTCOME, _ALONE)] = None
    kept_bytes: Annotated[int | None, Field(Kind.BYTES, "kept_kib", _OUTCOME, _ALONE)] = None
    due_at: Annotated[float | None, Field(Kind.MOMENT, scope=_BEGINNING, shown=_LISTS)] = None
    result: Annotated[
        str | None, Field(Kind.TEXT, "result", _OUTCOME, _LISTS, is_for_operators=True)
    ] = None
    own_state: Annotated[
        str | None, Field(Kind.TEXT, "own_state", _OUTCOME, _LISTS, filter=True)
    ] = None
    progress: Annotated[
        str | None, Field(Kind.TEXT, "progress", _OUTCOME, _LISTS, is_for_operators=True)
    ] = None
    shadow: Annotated[str | None, Field(Kind.TEXT, "shadow", _CALL, _LISTS, filter=True)] = None
    is_broadcast: Annotated[bool, Field(Kind.FLAG, "is_broadcast", _CALL, _ALONE)] = False
    is_expected: Annotated[bool, Field(Kind.FLAG, "is_expected", _OUTCOME, _ALONE)] = False

    @property
    def waited_s(self) -> float | None:
        """Seconds until its start: from its ETA, else from its sending, else from its receipt."""
        since = self.due_at or (self.received_at if self.sent_at is None else self.sent_at)
        if since is None or self.started_at is None:
            return None
        return round(max(0.0, self.started_at - since), 6)

    @property
    def took_s(self) -> float | None:
        """Seconds of its last run, once it has ended. Celery reports them only for a success."""
        if self.state != "FAILURE" or self.runtime_s is not None or self.started_at is None:
            return self.runtime_s
        return round(max(0.0, self.at - self.started_at), 6)


FIELDS = declarations_of(TaskSnapshot)

#: It has the value of each field that is not known.
BLANK = TaskSnapshot(uuid="")


def fields_of(*scopes: Scope) -> tuple[str, ...]:
    return tuple(name for name, each in FIELDS.items() if each.scope in scopes)


#: The fields that only a lookup by id has.
FOR_LOOKUPS = tuple(name for name, each in FIELDS.items() if each.is_for_lookups)

#: The fields of a list that have the values of a task.
VALUES = tuple(name for name, it in FIELDS.items() if it.is_for_operators and not it.is_for_lookups)
