"""Why something is stuck, what runs at this moment, and where in its code it is."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from cyme.api.inputs import Name, Text
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Figures, reply
from cyme.models.access import Role


class WhyParameters(msgspec.Struct, kw_only=True):
    """What may be stuck: a queue, a task, a schedule, an instance, an app; all if not given.

    ``app`` chooses among the queues or schedules of one name.
    """

    subject: Text | None = None
    app: Name | None = None


class RunningParameters(msgspec.Struct, kw_only=True):
    """Whose tasks: those of an app, or of an instance."""

    app: Name | None = None
    instance: Name | None = None


class EvidenceReply(Figures, frozen=True, kw_only=True):
    """Something that was seen, and how long ago."""

    text: str
    age_s: float


class RemedyReply(msgspec.Struct, frozen=True, kw_only=True):
    """The action of a command as data; the arguments that it does not take are empty."""

    action: str
    app: str
    instances: Sequence[str]
    queue: str
    task: str
    branch: str
    name: str
    size: int | None


class FindingReply(msgspec.Struct, frozen=True, kw_only=True):
    """A cause in one sentence, what speaks for it, and the command that mends it."""

    cause: str
    queue: str
    app: str
    name: str
    reason: str
    evidence: Sequence[EvidenceReply]
    command: str
    remedy: RemedyReply | None
    advice: str
    instances: Sequence[str]
    tasks: Sequence[str]
    is_certain: bool


class DiagnosisReply(msgspec.Struct, frozen=True, kw_only=True):
    """The diagnosis: the first finding is the cause, and without findings all is well.

    ``is_whole`` is false where a broker or a branch could not be checked. ``waiting`` counts the
    tasks in the queues (``depth``) and those that workers have taken and not begun (``reserved``).
    """

    stuck: bool
    is_whole: bool
    summary: str
    findings: Sequence[FindingReply]
    ruled_out: Sequence[str]
    unknown: Sequence[str]
    waiting: int
    depth: int
    reserved: int
    as_of: datetime


class TaskNowReply(Figures, frozen=True, kw_only=True):
    """A task that a worker holds: it is ``active``, ``reserved`` or ``scheduled``."""

    uuid: str
    name: str
    state: str
    queue: str
    since: datetime | None
    eta: datetime | None
    runs_s: float | None
    usual_s: float | None


class WorkerTasksReply(msgspec.Struct, frozen=True, kw_only=True):
    """What the worker of an instance does; of one that does not answer, what its events tell."""

    instance: str
    app: str
    answers: bool
    slots: int | None
    tasks: Sequence[TaskNowReply]
    reserved: int
    scheduled: int


class FrameReply(msgspec.Struct, frozen=True, kw_only=True):
    """A call that has not returned yet."""

    function: str
    file: str
    line: int


class ThreadReply(msgspec.Struct, frozen=True, kw_only=True):
    """A thread and its calls, the innermost first."""

    name: str
    is_active: bool
    frames: Sequence[FrameReply]


class StackReply(msgspec.Struct, frozen=True, kw_only=True):
    """Where a task is in its code; threads that run tasks come first."""

    uuid: str
    name: str
    instance: str
    pid: int
    threads: Sequence[ThreadReply]


class DiagnosisResource(Resource):
    @operation("Show why something is stuck", "GET /cluster/why", takes=WhyParameters)
    def show_why(self, req: ApiRequest) -> DiagnosisReply:
        """Find out within three seconds why tasks are not done, with what mends it."""
        found = self._service.diagnoses.why(req.given.get("subject") or "", req.given.get("app"))
        return reply(DiagnosisReply, found, as_of=self._service.parts.clock.wall())

    @operation("List the tasks that run now", "GET /cluster/tasks/running", takes=RunningParameters)
    def list_running(self, req: ApiRequest) -> Sequence[WorkerTasksReply]:
        """List what each worker runs, for how long, and what it holds beside that."""
        found = self._service.running_tasks.running(**req.given)
        return [reply(WorkerTasksReply, each) for each in found]

    @operation(
        "Show the stack of a running task", "GET /cluster/tasks/{task}/stack", role=Role.OPERATOR
    )
    def show_stack(self, req: ApiRequest, task: str) -> StackReply:
        """Show where in its code a task is; it goes on undisturbed, and no variables are shown."""
        return reply(StackReply, self._service.running_tasks.stack(task, caller=req.caller))
