"""Takes the steps that the scaler's rules have planned."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import count
from typing import Final

from cyme.brokers.monitors import Brokers
from cyme.controller.branches import Branches
from cyme.controller.instances import Instances
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError
from cyme.models.groups import Queues
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.records import App, Instance, Policy, Queue, QueueName, WorkerSpec
from cyme.models.scaling import (
    WORKERS_MAX,
    Bounds,
    Mark,
)
from cyme.models.worker_options import own_without_beat
from cyme.peers.remote import remote
from cyme.store.scaling import (
    mark_of,
)
from cyme.values import replace
from cyme.watching.scaling.facts import ScalingFacts
from cyme.watching.scaling.marks import SCALER, Marks
from cyme.watching.scaling.question import Question
from cyme.watching.scaling.rules.inputs import ScalingAction, Step

#: Timeouts for writing a step, and for shutting down the worker of an absent branch, in seconds.
WRITE_TIMEOUT_S: Final = 10.0
SHUTDOWN_TIMEOUT_S: Final = 1.5


class ScalingSteps(UseCases):
    def __init__(
        self,
        context: Context,
        branches: Branches,
        instances: Instances,
        marks: Marks,
        brokers: Brokers,
    ) -> None:
        super().__init__(context)
        self._branches = branches
        self._instances = instances
        self._marks = marks
        self._brokers = brokers

    def take(self, app: App, question: Question, steps: Sequence[Step], facts: ScalingFacts) -> str:
        """Take some steps; return why the first one that failed did so, if one did."""
        obstacle = ""
        for step in steps:
            bounds = question.bounds_of(step.queues)
            try:
                if step.action is not ScalingAction.ADD:
                    self._change(app, bounds, step, facts)
                elif not obstacle:  # after a failure, this look adds no further worker
                    self._add(app, bounds, step, facts)
            except CymeError as exc:
                obstacle = obstacle or _obstacle(step, exc)
        return obstacle

    # --- a new instance -------------------------------------------------------------------------

    def _add(self, app: App, bounds: Bounds, step: Step, facts: ScalingFacts) -> None:
        """Create an instance, as a copy of another one if its group has a model."""
        model = facts.model(app, step.queues)
        name = next(each for each in _names(app.name) if self._records.instance(each) is None)
        queues = self._named_queues(app, step.queues, model, facts)
        concurrency = facts.raised(app, model, bounds) if step.is_raised else None
        spec = replace(model.spec if model else WorkerSpec(), is_enabled=None)
        # Two beats would send each periodic task twice.
        spec = replace(spec, arguments=own_without_beat(spec.arguments, app.spec.arguments))
        self._owners.merge(self._create_somewhere(app, name, spec, queues, concurrency))
        self._journal.record("scaling.up", f"added: {step.reason}", app=app.name, instance=name)

    def _named_queues(
        self, app: App, queues: Queues, model: Instance | None, facts: ScalingFacts
    ) -> Queues:
        """Return the queues that a new worker names, in its model's order. It may name none."""
        if model is None:
            follows = app.spec.application_name is not None and queues == facts.usual_queues(app)
            return () if follows else queues
        consumed = self._find.queues_consumed(model)
        own = tuple(each for each in consumed if each in queues)
        return model.queues if own == consumed else own

    def _create_somewhere(
        self, app: App, name: str, spec: WorkerSpec, queues: Queues, concurrency: int | None
    ) -> tuple[Instance | Policy, ...]:
        return self._peers.ask(
            self._branches.place(name, spec.over(app.spec), wanted=None, app=app),
            self.add_scaled_instance_here,
            app=app.name,
            name=name,
            spec=spec,
            queues=tuple(map(QueueName, queues)),
            concurrency=concurrency,
            context=self._find.context(app.name, queues),
            timeout_s=WRITE_TIMEOUT_S,
        )

    @remote(writes=True)
    def add_scaled_instance_here(
        self,
        app: str,
        name: str,
        spec: WorkerSpec,
        queues: tuple[QueueName, ...],
        concurrency: int | None,
        context: tuple[App | Queue, ...],
        *,
        timeout_s: float,
    ) -> tuple[Instance | Policy, ...]:
        """Write a new instance and its mark together. Unlike ``put``, it never creates the app."""
        deadline = self._deadlines.after(timeout_s)
        branches = self._branches
        self._owners.merge(context)
        with self._writes.holding("instance", app, name, deadline):
            home = self._find.app(app)
            if self._records.instance(name) is not None:
                raise Conflict(f"The instance {name!r} was just created by another request.")
            new = self._instances.new_instance(app, name)
            instance = replace(new, spec=spec, queues=queues)
            mark = replace(Mark.blank(instance), is_added=True, concurrency=concurrency)
            records = (self._marks.record_of(instance, mark), instance)
            branches.check_room_for_broker(instance, home)
            with branches.room_for(name):
                self._writes.commit(records, deadline)
            self._writes.record("instance.created", SCALER, "created", app=app, instance=name)
        return records

    # --- an existing instance -------------------------------------------------------------------

    def _change(self, app: App, bounds: Bounds, step: Step, facts: ScalingFacts) -> None:
        instance = self._find.instance(step.instance, app.name)
        mark = mark_of(self._records, instance)
        write = partial(self._marks.change_for_scaler, instance, timeout_s=WRITE_TIMEOUT_S)
        record = partial(self._journal.record, app=app.name, instance=instance.name)
        # A caller may have changed the mark since the plan was made, so two steps check it again.
        match step.action:
            case ScalingAction.RAISE_POOL:
                size = facts.raised(app, instance, bounds)
                write(concurrency=size)
                record("scaling.pool", f"its pool may run {size} tasks at a time: {step.reason}")
            case ScalingAction.LOWER_POOL:
                write(concurrency=None)
                record("scaling.pool", f"its pool has its own limit again: {step.reason}")
            case ScalingAction.RECALL:
                write(is_retiring=False)
                record("scaling.up", f"it returns to its queues: {step.reason}")
            case ScalingAction.RETIRE if mark.is_transient:
                write(is_retiring=True)
                record(
                    "scaling.down", f"it leaves its queues and finishes its tasks: {step.reason}"
                )
            case ScalingAction.DELETE if mark.is_retiring:
                self._delete(instance)

    def _delete(self, instance: Instance) -> None:
        if self._peers.is_absent(instance.owner):
            # Its worker would go on consuming, and nothing would list or count it.
            control = self._brokers.control(self._find.broker_of(instance))
            control.shutdown([instance.node], timeout_s=SHUTDOWN_TIMEOUT_S)
        self._instances.delete(
            instance.name,
            instance.app,
            force=True,
            caller=SCALER,
            if_match=instance.version,
            timeout_s=WRITE_TIMEOUT_S,
        )


def _obstacle(step: Step, error: CymeError) -> str:
    what = f"{step.instance} cannot be changed" if step.instance else "no worker can be added"
    return f"{what}: {error.detail}"


def _names(app: str) -> Iterator[str]:
    prefix = app[: NAME_CHARS_MAX - len(f"-auto-{WORKERS_MAX}0")]
    return (f"{prefix}-auto-{number}" for number in count(1))
