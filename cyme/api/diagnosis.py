"""Diagnosis: why something is stuck, which tasks are running, and their stacks."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from cyme.api.inputs import Name, Text
from cyme.api.mutes import MuteReply
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Figures, reply
from cyme.models.access import Role
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import subjects_of
from cyme.watching.mutes.rules import mutes_of


class WhyParameters(msgspec.Struct, kw_only=True):
    """The subject to diagnose: a queue, task, schedule, instance or app; by default everything.

    ``app`` chooses among queues or schedules of the same name.
    """

    subject: Text | None = None
    app: Name | None = None


class RunningParameters(msgspec.Struct, kw_only=True):
    """The app or the instance whose tasks are listed."""

    app: Name | None = None
    instance: Name | None = None


class EvidenceReply(Figures, frozen=True, kw_only=True):
    """An observation, and its age."""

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
    tasks: Sequence[str]


class FindingReply(msgspec.Struct, frozen=True, kw_only=True):
    """A cause in one sentence, the evidence for it, and the command that fixes it."""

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
    since: datetime | None
    subjects: Sequence[str]
    mutes: Sequence[MuteReply]


class BasisReply(msgspec.Struct, frozen=True, kw_only=True):
    """The evidence for an answer without findings.

    It counts the queues that were checked, the workers that answered, and the tasks that run, have
    ended within a minute, and have failed within ten minutes without running again. ``plain``
    counts the workers that Cyme did not start, ``died`` the watched ones that have just ended
    without a shutdown, and ``uncounted`` the queues whose messages they could drop unseen.
    ``postponed`` counts the tasks that wait for an ETA which is unusually late for their names,
    and ``overdue`` the names whose tasks came at fixed intervals and have stopped. ``earlier`` is
    always 0.
    """

    queues: int
    workers: int
    running: int
    ended: int
    failed: int
    died: int
    uncounted: int
    plain: int
    postponed: int
    overdue: int
    earlier: int = 0


class FileNoteReply(msgspec.Struct, frozen=True, kw_only=True):
    """A difference from the fleet file that the asked branch has started with, in sentences.

    Its ``cause`` is ``changed-by-hand`` or ``no-longer-declared`` for a ``limit``, ``queue``,
    ``scaling`` or ``schedule``. It is ``faulty`` or ``not-applied`` for the whole file; ``app``,
    ``kind`` and ``name`` are empty then.
    """

    cause: str
    app: str
    kind: str
    name: str
    text: str


class ReservationReply(msgspec.Struct, frozen=True, kw_only=True):
    """A clause that qualifies an answer. If ``is_unknown``, it says what Cyme cannot know."""

    text: str
    is_unknown: bool


class DiagnosisReply(msgspec.Struct, frozen=True, kw_only=True):
    """The diagnosis: the first finding is the cause, and ``verdict`` is the answer in one line.

    ``answer`` is the short form of ``verdict``. If nothing is stuck and ``is_whole`` is true,
    ``verdict`` adds the ``reservations``, and then ``basis_text``, which is a sentence.

    ``is_whole`` is false where evidence is missing, which ``unknown`` names. ``waiting`` counts the
    tasks in the queues (``depth``) and those that workers have taken and not begun (``reserved``).
    A finding that a mute covers is in ``muted``, and not in ``findings``. ``warnings`` has a clause
    for each token in use that expires within a week. ``fleet_file`` has the differences from the
    file of ``--apply``. For a task's id, ``task_state`` says where that task is, unless a finding
    names it.
    """

    stuck: bool
    is_whole: bool
    summary: str
    verdict: str
    answer: str
    reservations: Sequence[ReservationReply]
    basis_text: str
    basis: BasisReply
    findings: Sequence[FindingReply]
    muted: Sequence[FindingReply]
    ruled_out: Sequence[str]
    unknown: Sequence[str]
    waiting: int
    depth: int
    reserved: int
    as_of: datetime
    warnings: Sequence[str]
    fleet_file: Sequence[FileNoteReply]
    task_state: str


class TaskNowReply(Figures, frozen=True, kw_only=True):
    """A task at a worker. It is ``active``, ``reserved`` or ``scheduled``."""

    uuid: str
    name: str
    state: str
    queue: str
    since: datetime | None
    eta: datetime | None
    runs_s: float | None
    usual_s: float | None


class WorkerTasksReply(msgspec.Struct, frozen=True, kw_only=True):
    """The tasks of an instance's worker. If it does not answer, they come from its events."""

    instance: str
    app: str
    answers: bool
    slots: int | None
    tasks: Sequence[TaskNowReply]
    reserved: int
    scheduled: int


class FrameReply(msgspec.Struct, frozen=True, kw_only=True):
    """A stack frame."""

    function: str
    file: str
    line: int


class ThreadReply(msgspec.Struct, frozen=True, kw_only=True):
    """A thread and its stack frames, the innermost first."""

    name: str
    is_active: bool
    frames: Sequence[FrameReply]


class StackReply(msgspec.Struct, frozen=True, kw_only=True):
    """The stack of a running task. Threads that run tasks come first."""

    uuid: str
    name: str
    instance: str
    pid: int
    threads: Sequence[ThreadReply]


class DiagnosisResource(Resource):
    @operation("Show why something is stuck", "GET /cluster/why", takes=WhyParameters)
    def show_why(self, req: ApiRequest) -> DiagnosisReply:
        """Find out within three seconds why tasks are not done, and how to fix that."""
        diagnoses = self._service.diagnoses
        subject = req.given.get("subject") or ""
        diagnosis = diagnoses.why(subject, req.given.get("app"))
        expiries = self._service.parts.cluster_tokens.expiries(req.caller.app)
        if (app := req.caller.app) is not None:
            diagnosis = replace(diagnoses.within(app, diagnosis), notes=tuple(expiries))
        mutes = self._service.mutes.lasting()
        now = self._service.parts.clock.wall()
        diagnosis, accepted = self._service.mutes.apart(diagnosis)
        findings, muted = (
            [
                reply(FindingReply, it, subjects=subjects_of(it), mutes=mutes_of(it, mutes))
                for it in part
            ]
            for part in (diagnosis.findings, accepted)
        )
        has_muted = bool(muted)
        return reply(
            DiagnosisReply,
            diagnosis,
            verdict=diagnosis.verdict(has_muted=has_muted),
            answer=diagnosis.answer(has_muted=has_muted),
            reservations=diagnosis.reservations(has_muted=has_muted),
            basis_text=str(diagnosis.basis),
            findings=findings,
            muted=muted,
            as_of=now,
            warnings=expiries,
            fleet_file=self._file_notes(req),
        )

    def _file_notes(self, req: ApiRequest) -> list[FileNoteReply]:
        file = self._service.applied_file
        notes = file.differences(req.caller.app or req.given.get("app"))
        if req.caller.app is None:  # the faults of a file may be about any app
            notes = [*file.troubles(), *notes]
        return [reply(FileNoteReply, each) for each in notes]

    @operation("List the tasks that run now", "GET /cluster/tasks/running", takes=RunningParameters)
    def list_running(self, req: ApiRequest) -> Sequence[WorkerTasksReply]:
        """List the running tasks of each worker with their runtimes, and its other tasks."""
        workers = self._service.running_tasks.running(**req.given)
        return [reply(WorkerTasksReply, each) for each in workers]

    @operation(
        "Show the stack of a running task", "GET /cluster/tasks/{task}/stack", role=Role.OPERATOR
    )
    def show_stack(self, req: ApiRequest, task: str) -> StackReply:
        """Show the stack of a task, without variables. The task is not disturbed."""
        return reply(StackReply, self._service.running_tasks.stack(task, caller=req.caller))
