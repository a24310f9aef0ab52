"""The replies about tasks, their failures and their workflows."""

from collections.abc import Sequence

from cyme.client.info import TypedInfo


class SeenTaskInfo(TypedInfo):
    uuid: str
    name: str
    app: str | None
    instance: str | None
    queue: str | None
    state: str
    at: str
    runtime_s: float | None
    exception: str | None
    url: str | None
    worker: str
    release: str | None
    retries: int
    sent_at: str | None
    due_at: str | None
    received_at: str | None
    started_at: str | None
    ended_at: str | None
    returned: str | None
    args: str | None = None
    kwargs: str | None = None
    result: str | None = None


class ProgressInfo(TypedInfo):
    total: int
    succeeded: int
    failed: int


class WorkflowProgressInfo(ProgressInfo):
    not_sent: int


class ChildInfo(TypedInfo):
    uuid: str
    name: str
    state: str
    app: str = ""


class AttemptInfo(TypedInfo):
    number: int
    state: str
    started_at: str | None
    ended_at: str | None
    worker: str | None
    release: str | None
    release_number: int | None
    exception: str | None
    traceback: str | None
    next_cause: str | None
    next_by: str | None
    next_at: str | None


class TaskDetailsInfo(SeenTaskInfo):
    attempts: Sequence[AttemptInfo]
    are_attempts_whole: bool
    waited_s: float | None
    cpu_s: float | None
    peak_bytes: int | None
    kept_bytes: int | None
    root: str | None
    parent: str | None
    children: Sequence[ChildInfo]
    siblings: ProgressInfo | None
    workflow: WorkflowProgressInfo
    is_workflow_whole: bool
    traceback: str | None
    arguments_note: str | None = None
    result_note: str | None = None


class WholeArgumentsInfo(TypedInfo):
    args: str
    kwargs: str
    note: str | None


class MatchCountInfo(TypedInfo):
    count: int
    is_exact: bool
    note: str | None


class ArgumentSearchInfo(TypedInfo):
    may_search: bool
    unrecorded_apps: Sequence[str]
    note: str | None


class FailureGroupInfo(TypedInfo):
    id: str
    exception: str
    place: str | None
    count: int
    names: Sequence[str]
    apps: Sequence[str]
    first_at: str
    last_at: str
    example: str
    message: str
    new_in_release: int | None
    new_in_label: str | None


class FailuresInfo(TypedInfo):
    groups: Sequence[FailureGroupInfo]
    is_complete: bool


class TaskRetryInfo(TypedInfo):
    id: str
    branch: str
    broker: str
    by: str
    dry_run: bool
    rate: float
    state: str
    reason: str
    began_at: str
    ended_at: str | None
    matched: int
    kept: int
    sent: int
    succeeded: int
    refused: int = 0
    unsure: int = 0
    not_kept: int | None
    in_chord: int = 0
    cancelled: int = 0
    gave_way: int


class CancelledInfo(TypedInfo):
    count: int
    terminated: int = 0
    running: int = 0
    missed: int
    unread: int = 0
    out_of_reach: int
    unreached: Sequence[str]
    is_complete: bool = True
    warnings: Sequence[str]
    selection: str | None = None


class TaskNowInfo(TypedInfo):
    uuid: str
    name: str
    state: str
    queue: str
    since: str | None
    eta: str | None
    runs_s: float | None
    usual_s: float | None


class WorkerTasksInfo(TypedInfo):
    instance: str
    app: str
    answers: bool
    slots: int | None
    tasks: Sequence[TaskNowInfo]
    reserved: int
    scheduled: int


class FrameInfo(TypedInfo):
    function: str
    file: str
    line: int


class ThreadInfo(TypedInfo):
    name: str
    is_active: bool
    frames: Sequence[FrameInfo]


class StackInfo(TypedInfo):
    uuid: str
    name: str
    instance: str
    pid: int
    threads: Sequence[ThreadInfo]


class SpanInfo(TypedInfo):
    kind: str
    began_at: str
    ended_at: str


class WorkflowRowInfo(TypedInfo):
    kind: str
    depth: int
    follows: bool
    uuid: str | None
    name: str
    app: str | None
    state: str
    retries: int
    exception: str | None
    spans: Sequence[SpanInfo]
    progress: WorkflowProgressInfo | None


class WorkflowInfo(TypedInfo):
    uuid: str
    state: str
    began_at: str
    ended_at: str
    progress: WorkflowProgressInfo
    is_whole: bool
    may_continue: bool
    rows: Sequence[WorkflowRowInfo]


class ListedWorkflowInfo(TypedInfo):
    uuid: str
    names: Sequence[str]
    app: str | None
    state: str
    began_at: str
    ended_at: str | None
    progress: WorkflowProgressInfo
    exception: str | None
    is_exact: bool


class WorkflowListInfo(TypedInfo):
    workflows: Sequence[ListedWorkflowInfo]
    cursor: str | None
    searched_to: str | None
    missing_branches: Sequence[str]


class ContinuedInfo(TypedInfo):
    tasks: int
    following: int
    chords: int
    left_out: int
    retry: TaskRetryInfo
