"""The scaler: looks at an app, asks the rules for steps, and takes them.

The branches are ranked for each app by a rendezvous hash. A branch decides when no branch before it
answers, so the next one takes over within seconds and without an election. Two branches that decide
at once choose the same names for new instances, and the one without memory removes no worker.

The scaler also ends what people have asked for a limited time: temporary instances and stops.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from math import inf
from typing import TYPE_CHECKING, Final

from gevent.lock import BoundedSemaphore
from gevent.pool import Pool

from cyme.controller.use_cases import UseCases, is_alive
from cyme.errors import CymeError, DeadlineExceeded, NotSupported, Unavailable
from cyme.features.scaling.facts import Question, Queues, ScalingFacts
from cyme.features.scaling.rules.inputs import Action, Group, GroupReport, Step
from cyme.features.scaling.rules.plan import Memory, plan, retirements
from cyme.features.scaling.use_cases import SCALER
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.models.alerts import AlertKey, AlertKind, Condition
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.records import App, BranchId, Broker, Policy, Record
from cyme.models.releases import OPEN
from cyme.models.scaling import MARK, SCALING, WORKERS_MAX, Bounds
from cyme.peers.ranking import leader_of
from cyme.peers.remote import remote
from cyme.store.scaling import mark_of, scaling_of
from cyme.timers import timer_s

if TYPE_CHECKING:
    import gevent

    from cyme.branch.use_cases import Controller
    from cyme.brokers.interfaces import LoadProbe

logger = logging.getLogger(__name__)

#: The pause between two looks at an app with tasks, and at an idle app. The other branches check
#: as often whether the deciding branch answers. In seconds.
BUSY_S: Final = timer_s(2.0)
IDLE_S: Final = timer_s(4.0)

#: An app without a policy is measured for this long after the last question about it, in seconds.
ASKED_S: Final = 900.0

#: A branch has this long to answer, and a step to be written, in seconds.
ASK_S: Final = 1.5
WRITE_S: Final = 10.0

AT_A_TIME: Final = 32

#: With these bounds, the scaler removes what it has added.
_ENDED: Final = Bounds(min=0, max=0, max_concurrency=1)


@dataclass(frozen=True, slots=True, kw_only=True)
class ScalingStatus:
    """The scaler's latest look at an app.

    Attributes:
        obstacle: Why the scaler cannot look at the app or change it; empty if it can.
        is_blind: Whether the look failed, so that there are no figures.
    """

    branch: str
    as_of: float
    groups: tuple[GroupReport, ...] = ()
    obstacle: str = ""
    is_blind: bool = False

    @property
    def obstacles(self) -> list[str]:
        return [text for text in (self.obstacle, *(each.obstacle for each in self.groups)) if text]


@dataclass(slots=True, kw_only=True)
class _Attention:
    """An app that needs the scaler; moments are monotonic seconds."""

    facts: ScalingFacts
    due_at: float = 0.0
    greenlet: gevent.Greenlet | None = None
    looking: BoundedSemaphore = field(default_factory=BoundedSemaphore)
    probe: tuple[Broker, LoadProbe] | None = None
    memory: Memory = field(default_factory=dict)
    status: ScalingStatus | None = None  # None unless this branch decides
    status_of: Question | None = None
    asked: Question | None = None  # the latest question about an app without a policy
    asked_at: float = -inf

    def rest(self) -> None:
        """Forget the app's figures, and close the connections."""
        probe, self.probe, self.memory, self.status = self.probe, None, {}, None
        if probe is not None:
            probe[1].close()


class Scaler(UseCases):
    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self._apps: dict[str, _Attention] = {}
        self._pool = Pool(AT_A_TIME)
        self._loop = PeriodicTask(self._dispatch, period_s=self._pause_s, what="scaling")

    def start(self) -> None:
        self._records.listen(self._on_records)
        self._loop.start()
        self._on_records(self._records.records(), False)

    def stop(self, timeout_s: float) -> None:
        self._loop.stop(timeout_s)
        self._pool.kill(timeout=timeout_s)
        for attention in self._apps.values():
            attention.rest()

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for record in records:
            if isinstance(record, Policy) and record.kind in (SCALING, MARK):
                if record.kind == SCALING or record.app not in self._apps:
                    self._attention(record.app).due_at = 0.0
                    self._loop.wake()
            elif isinstance(record, App) and self._has_work(record.name):
                self._attention(record.name)  # its policies may have arrived before it
                self._loop.wake()

    def _attention(self, app: str) -> _Attention:
        if app not in self._apps:
            self._apps[app] = _Attention(facts=ScalingFacts(self._controller))
        return self._apps[app]

    def _has_work(self, app: str) -> bool:
        return any(each.kind in (SCALING, MARK) for each in self._records.policies_of(app))

    def _pause_s(self) -> float | None:
        due = [each.due_at for each in self._apps.values() if not each.greenlet]
        return max(0.0, min(due) - self._clock.monotonic()) if due else None

    def _dispatch(self) -> None:
        for name, attention in list(self._apps.items()):
            if not attention.greenlet and attention.due_at <= self._clock.monotonic():
                attention.greenlet = self._pool.spawn(self._attend, name, attention)

    def _attend(self, name: str, attention: _Attention) -> None:
        attention.due_at = inf
        try:
            with attention.looking:
                self._turn(name, attention)
        except CymeError as exc:
            logger.warning("the app %s cannot be scaled now: %s", name, exc.detail)
        except Exception:  # the top of a greenlet; there is a next look
            logger.exception("scaling the app %s failed", name)
        is_busy = any(not each.demand.is_idle for each in attention.memory.values())
        pause_s = BUSY_S if is_busy else IDLE_S
        attention.due_at = min(attention.due_at, self._clock.monotonic() + pause_s)
        attention.greenlet = None
        self._loop.wake()

    def _turn(self, name: str, attention: _Attention) -> None:
        if self._clock.monotonic() - attention.asked_at > ASKED_S:
            attention.asked = None
        if self._records.app(name) is None or not (self._has_work(name) or attention.asked):
            del self._apps[name]
            attention.rest()
        elif self._can_decide() and self.decider_of(name) == self._records.branch_id:
            self.scale(name)
        else:
            attention.rest()

    # --- who decides ----------------------------------------------------------------------------

    def decider_of(self, app: str) -> BranchId:
        """Return the first branch in an app's ranking that is able to scale it."""
        here = self._records.branch_id
        infos = [info for each in self._members.ids() if (info := self._members.info(each))]
        infos = [info for info in infos if is_alive(info)]
        while (branch := leader_of(f"scaling of {app}", infos)) not in (None, here):
            assert branch is not None
            try:
                self._owners.at(branch, self.check_scales_here, app=app, timeout_s=ASK_S)
            except CymeError:  # it is silent, cannot write or measure, or runs an earlier Cyme
                infos = [info for info in infos if info.id != branch]
            else:
                return branch
        return here

    def _can_decide(self) -> bool:
        can_write = self._members.is_unfenced() and self._records.storage_fault() is None
        return can_write and self._parts.load_probe_of is not None

    @remote(writes=False)
    def check_scales_here(self, app: str) -> None:
        attention = self._apps.get(app)
        is_blind = attention and attention.status and attention.status.is_blind
        if is_blind or not self._can_decide():
            raise Unavailable(f"Branch {self._records.branch_id!r} cannot scale {app!r} now.")

    # --- what it reports ------------------------------------------------------------------------

    def status(
        self,
        app: str,
        *,
        wait_under_s: float | None = None,
        queue: str | None = None,
        timeout_s: float,
    ) -> ScalingStatus:
        """Return the figures of an app. ``wait_under_s`` applies if the app has no policy."""
        deadline = self._deadlines.after(timeout_s)
        known = self._records.policy_or_tombstone(self._find.app(app).name, SCALING)
        return self._owners.at(
            self.decider_of(app),
            self.scaling_status_here,
            app=app,
            policy=known,
            wait_under_s=wait_under_s,
            queue=queue,
            timeout_s=self._deadlines.left_s(deadline),
        )

    @remote(writes=False)
    def scaling_status_here(
        self,
        app: str,
        policy: Policy | None,
        wait_under_s: float | None,
        queue: str | None,
        *,
        timeout_s: float,
    ) -> ScalingStatus:
        if self._parts.load_probe_of is None:
            raise NotSupported("Only a running branch measures the load of an app.")
        self._owners.merge([policy] if policy else [])
        record, attention = self._find.app(app), self._attention(app)
        if scaling_of(self._records, app) is None:
            bounds = Bounds(min=0, max=WORKERS_MAX)
            bounds = replace(bounds, wait_under_s=wait_under_s or bounds.wait_under_s)
            queues = attention.asked.queues if attention.asked else frozenset[str]()
            attention.asked = Question(bounds, True, queues | {queue} if queue else queues)
            attention.asked_at = self._clock.monotonic()
        self._loop.wake()
        if attention.status is None or attention.status_of != self._question(app, attention):
            if not attention.looking.acquire(timeout=timeout_s):
                raise DeadlineExceeded(f"The load of {app!r} was not measured in time. Try again.")
            try:
                question = self._question(app, attention)
                if question and (attention.status is None or attention.status_of != question):
                    self._look(record, question, attention, may_act=False)
            finally:
                attention.looking.release()
        if attention.status is None:
            raise Unavailable(
                f"The scaling of {app!r} was just changed by another request. Try again."
            )
        return attention.status

    def statuses_here(self) -> Iterator[tuple[str, ScalingStatus]]:
        """Yield the status of each app that this branch measures."""
        return ((name, each.status) for name, each in self._apps.items() if each.status)

    def conditions(self) -> Iterator[Condition]:
        """Yield a condition for each app whose waiting time this branch cannot keep."""
        for app, status in self.statuses_here():
            if status.obstacles and scaling_of(self._records, app) is not None:
                key = AlertKey(AlertKind.SCALING_LIMITED, app, app)
                yield Condition(key, "; ".join(status.obstacles))

    # --- one look -------------------------------------------------------------------------------

    def _question(self, app: str, attention: _Attention) -> Question | None:
        scaling = scaling_of(self._records, app)
        if scaling is None:
            return attention.asked
        return Question(scaling.at(self._clock.wall()).bounds or _ENDED)

    def scale(self, name: str) -> None:
        """Look at an app, and take the steps that are due."""
        attention, scaling = self._attention(name), self._controller.scaling
        scaling.end_what_has_expired(name, timeout_s=WRITE_S)
        app, question = self._find.app(name), self._question(name, attention)
        if question is not None:
            self._look(app, question, attention, may_act=True)
            return
        now, marks = (
            self._clock.wall(),
            map(partial(mark_of, self._records), self._find.instances_of(name)),
        )
        if any(each.is_retiring or (each.until or inf) <= now for each in marks):
            groups = self._measure(app, Question(_ENDED), attention)
            self._take(app, _ENDED, list(retirements(groups)), attention)
        else:
            attention.rest()

    def _measure(self, app: App, question: Question, attention: _Attention) -> list[Group]:
        assert self._parts.load_probe_of is not None
        self._controller.applications.insist_on(app, ASK_S)
        broker = self._find.broker_of(app)
        if attention.probe is None or attention.probe[0] != broker:
            attention.rest()
            attention.probe = broker, self._parts.load_probe_of(broker)
        memory = {} if question.is_advice else attention.memory
        # Failures matter before a group grows, and until it is calm again.
        growing = [its for its, each in memory.items() if each.demand.waiting or each.demand.active]
        return attention.facts.groups(app, question, attention.probe[1], with_outcomes=growing)

    def _look(self, app: App, question: Question, attention: _Attention, *, may_act: bool) -> None:
        status = ScalingStatus(branch=self._records.branch_id, as_of=self._clock.wall())
        try:
            groups = self._measure(app, question, attention)
        except CymeError as exc:
            obstacle, attention.status_of = f"its load is not known: {exc.detail}", question
            attention.status = replace(status, obstacle=obstacle, is_blind=True)
            return
        scaled, others = (
            [each for each in groups if each.queues],
            [each for each in groups if not each.queues],
        )
        release = self._records.release(app.name)
        planned = plan(
            question.bounds,
            scaled,
            attention.memory,
            self._clock.monotonic(),
            is_releasing=release is not None and release.state in OPEN,
        )
        steps = (
            retirements(groups) if question.is_advice else (*planned.steps, *retirements(others))
        )
        obstacle = "" if scaled else "it has no queue; create one, or an instance with queues"
        if question.is_advice and any(each.depth and not each.workers for each in scaled):
            obstacle = "tasks wait and no worker answers, so their run time is not known"
        if app.spec.is_enabled is False:
            steps, obstacle = retirements(groups), ""
        if may_act:
            attention.memory = planned.memory
            if self._can_decide() and self._question(app.name, attention) == question:
                obstacle = self._take(app, question.bounds, list(steps), attention) or obstacle
        attention.status_of = question
        attention.status = replace(status, groups=planned.reports, obstacle=obstacle)

    # --- steps ----------------------------------------------------------------------------------

    def _take(self, app: App, bounds: Bounds, steps: Sequence[Step], attention: _Attention) -> str:
        """Take some steps; return why one of them failed, if one did."""
        obstacle = ""
        for step in steps:
            try:
                if step.action is not Action.ADD:
                    self._change(app, bounds, step, attention)
                elif not obstacle:
                    self._add(app, bounds, step, attention)
            except CymeError as exc:
                what = (
                    f"{step.instance} cannot be changed"
                    if step.instance
                    else "no worker can be added"
                )
                obstacle = obstacle or f"{what}: {exc.detail}"
        return obstacle

    def _add(self, app: App, bounds: Bounds, step: Step, attention: _Attention) -> None:
        facts, queues = attention.facts, step.queues
        model = facts.model(app, queues)
        self._controller.scaling.add_instance(
            app,
            next(name for name in _names(app.name) if self._records.instance(name) is None),
            model,
            queues=_named_queues(app, queues) if model is None else model.queues,
            concurrency=facts.raised(app, model, bounds) if step.is_raised else None,
            reason=step.reason,
            timeout_s=WRITE_S,
        )

    def _change(self, app: App, bounds: Bounds, step: Step, attention: _Attention) -> None:
        instance = self._find.instance(step.instance, app.name)
        mark = mark_of(self._records, instance)
        write = partial(self._controller.scaling.write_mark, instance, timeout_s=WRITE_S)
        record = partial(self._journal.record, app=app.name, instance=instance.name)
        match step.action:
            case Action.RAISE_POOL:
                size = attention.facts.raised(app, instance, bounds)
                write(concurrency=size)
                record("scaling.pool", f"its pool may run {size} tasks at a time: {step.reason}")
            case Action.LOWER_POOL:
                write(concurrency=None)
                record("scaling.pool", f"its pool has its own limit again: {step.reason}")
            case Action.RECALL:
                write(is_retiring=False)
                record("scaling.up", f"it returns to its queues: {step.reason}")
            case Action.RETIRE if mark.is_transient:
                write(is_retiring=True)
                record(
                    "scaling.down", f"it leaves its queues and finishes its tasks: {step.reason}"
                )
            case Action.DELETE if mark.is_retiring:
                if self._owners.is_absent(instance.owner):
                    # Its worker would go on consuming, and nothing would list or count it.
                    control = self._brokers.control(self._find.broker_of(instance))
                    control.shutdown([instance.node], timeout_s=ASK_S)
                self._controller.instances.delete(
                    instance.name,
                    app.name,
                    force=True,
                    caller=SCALER,
                    if_match=instance.version,
                    timeout_s=WRITE_S,
                )


def _names(app: str) -> Iterator[str]:
    prefix = app[: NAME_CHARS_MAX - len(f"-auto-{WORKERS_MAX}0")]
    return (f"{prefix}-auto-{number}" for number in count(1))


def _named_queues(app: App, queues: Queues) -> Queues:
    """Return the queues that a first worker names. It follows its application if there is one."""
    return queues if app.spec.celery_app is None else ()
