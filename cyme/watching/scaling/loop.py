"""The scaler: looks at an app, asks the rules for steps, and takes them.

Two branches that decide at once choose the same names for new instances, and the one without memory
removes no worker.

The scaler also ends what people have asked for a limited time: temporary instances and stops.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from math import inf
from typing import Final

from gevent.lock import BoundedSemaphore
from msgspec import Struct, field

from cyme.base.greenlets.cooperation import give_way
from cyme.base.runtime.timers import timer_s
from cyme.brokers.interfaces import LoadProbe
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, DeadlineExceeded, Unavailable
from cyme.models.records import App, BranchId, Broker, Policy, Record
from cyme.models.scaling import GROUP_SCALING, MARK, PAUSE, SCALING, WORKERS_MAX, Bounds
from cyme.peers.loop import AppLoop
from cyme.peers.remote import remote
from cyme.store.groups import group_record
from cyme.store.scaling import group_scalings_of, mark_of, pause_of, scaling_of
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.observations import observed
from cyme.watching.scaling.expiry import Expiry
from cyme.watching.scaling.facts import ScalingFacts
from cyme.watching.scaling.question import Question
from cyme.watching.scaling.rules.inputs import GroupLoad, GroupReport, ScalingAction, Step
from cyme.watching.scaling.rules.plan import Memory, ScalingPlan, plan, retirements
from cyme.watching.scaling.steps import WRITE_TIMEOUT_S, ScalingSteps
from cyme.watching.scaling.use_cases import Scalings

#: The pause between two looks at an app with tasks, and at an idle app. The other branches check
#: as often whether the deciding branch answers. In seconds.
BUSY_PERIOD_S: Final = timer_s(2.0)
IDLE_PERIOD_S: Final = timer_s(4.0)

#: Each look asks every worker. So for an app without a policy, the pause grows with the workers
#: beyond this number, up to so many seconds.
ADVISED_WORKERS: Final = 50
ADVICE_PERIOD_S_MAX: Final = timer_s(15.0)

#: An app without a policy is measured for this long after the last question about it, in seconds.
ASKED_S: Final = 900.0

#: Timeouts for a branch to confirm that it scales an app, and for an application to load before a
#: look, in seconds.
IN_CHARGE_S: Final = 1.5
APPLICATION_TIMEOUT_S: Final = 1.5

#: With these bounds, the scaler removes what it has added.
_ENDED: Final = Bounds(min=0, max=0, max_concurrency=1)

#: Groups without any policy are measured against these bounds.
_UNBOUNDED: Final = Bounds(min=0, max=WORKERS_MAX)

_KINDS: Final = (SCALING, GROUP_SCALING, PAUSE, MARK)


class ScalingStatus(Struct, frozen=True, kw_only=True):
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


class _AppState(Struct, kw_only=True):
    """What the scaler knows of an app; moments are monotonic seconds."""

    facts: ScalingFacts
    looking: BoundedSemaphore = field(default_factory=BoundedSemaphore)
    probe: tuple[Broker, LoadProbe] | None = None
    memory: Memory = field(default_factory=dict)
    status: ScalingStatus | None = None  # None unless this branch decides
    status_of: Question | None = None
    asked: Question | None = None  # the latest question about an app without a policy
    asked_at: float = -inf
    asked_groups: dict[str, float] = field(default_factory=dict)  # when each was last asked for

    def rest(self) -> None:
        """Forget the app's figures, and close the connections."""
        probe = self.probe
        self.probe = None
        self.memory = {}
        self.status = None
        if probe is not None:
            probe[1].close()

    def has_answered(self, question: Question | None) -> bool:
        return self.status is not None and self.status_of == question


class Scaler(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        scaling: Scalings,
        expiry: Expiry,
        steps: ScalingSteps,
        load_probe_of: Callable[[Broker], LoadProbe],
        new_facts: Callable[[], ScalingFacts],
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._scaling = scaling
        self._expiry = expiry
        self._steps = steps
        self._load_probe_of = load_probe_of
        self._new_facts = new_facts
        self._apps: dict[str, _AppState] = {}
        self.loop = AppLoop(
            name="scaling",
            peers=self._peers,
            standby_s=IDLE_PERIOD_S,
            is_due=self._is_due,
            is_able=self._can_write,
            check=self._check_scales,
            suits=self._embedded.reaches,
            step=self._step,
            on_standby=self._stand_by,
            on_done=self._forget,
        )

    def start(self) -> None:
        self._records.listen(self._on_records)
        self.loop.start()
        self._on_records(self._records.records(), False)

    def stop(self, timeout_s: float) -> None:
        self.loop.stop(timeout_s)
        for state in self._apps.values():
            state.rest()

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for record in records:
            if isinstance(record, Policy) and record.kind in _KINDS:
                self.loop.watch(record.app, at_once=record.kind != MARK)
            elif isinstance(record, App) and self._has_work(record.name):
                self.loop.watch(record.name)  # its policies may have arrived before it

    def _state(self, app: str) -> _AppState:
        if app not in self._apps:
            self._apps[app] = _AppState(facts=self._new_facts())
        return self._apps[app]

    def _has_work(self, app: str) -> bool:
        return any(each.kind in _KINDS for each in self._records.policies_of(app))

    def _is_due(self, app: str) -> bool:
        state = self._state(app)
        if self._clock.monotonic() - state.asked_at > ASKED_S:
            state.asked = None
        return self._records.app(app) is not None and bool(self._has_work(app) or state.asked)

    def _step(self, app: str) -> float:
        state = self._state(app)
        with state.looking:
            self.scale(app)
        is_idle = all(each.demand.is_idle for each in state.memory.values())
        period_s = IDLE_PERIOD_S if is_idle else BUSY_PERIOD_S
        if self._has_work(app) or state.status is None:
            return period_s
        workers = sum(each.workers for each in state.status.groups)
        return min(period_s * max(1.0, workers / ADVISED_WORKERS), ADVICE_PERIOD_S_MAX)

    def _stand_by(self, app: str) -> None:
        state = self._state(app)
        with state.looking:
            state.rest()

    def _forget(self, app: str) -> None:
        self._apps.pop(app).rest()

    def _check_scales(self, branch: BranchId, app: str) -> None:
        self._peers.ask(branch, self.check_scales_here, app=app, timeout_s=IN_CHARGE_S)

    @remote(writes=False)
    def check_scales_here(self, app: str) -> None:
        state = self._apps.get(app)
        is_blind = state and state.status and state.status.is_blind
        if is_blind or not self._can_write():
            raise Unavailable(f"Branch {self._records.branch_id!r} cannot scale {app!r} now.")

    # --- what it reports ------------------------------------------------------------------------

    def status(
        self,
        app: str,
        *,
        wait_under_s: float | None = None,
        queue: str | None = None,
        group: str | None = None,
        timeout_s: float,
    ) -> ScalingStatus:
        """Return the figures of an app. ``wait_under_s`` applies if the app has no policy."""
        deadline = self._deadlines.after(timeout_s)
        records = self._records
        self._find.app(app)
        branch = self.loop.in_charge(app)
        if group is not None:
            call = self.note_group_question_here
            self._peers.ask(branch, call, app=app, group=group, timeout_s=timeout_s)
        # The policies travel with the question, because the caller may have just changed them.
        of_app = [records.policy_or_tombstone(app, each) for each in (SCALING, PAUSE)]
        return self._peers.ask(
            branch,
            self.scaling_figures_here,
            app=app,
            policies=(*filter(None, of_app), *records.policies_of(app, GROUP_SCALING)),
            wait_under_s=wait_under_s,
            queue=queue,
            timeout_s=self._deadlines.left_s(deadline),
        )

    @remote(writes=False)
    def note_group_question_here(self, app: str, group: str) -> None:
        """Note that a caller scales a group, so that a backlog wakes it."""
        if group_record(self._records, app, group) is not None:
            self._state(app).asked_groups[group] = self._clock.monotonic()

    @remote(writes=False)
    def scaling_figures_here(
        self,
        app: str,
        policies: tuple[Policy, ...],
        wait_under_s: float | None,
        queue: str | None,
        *,
        timeout_s: float,
    ) -> ScalingStatus:
        self._owners.merge(policies)
        record = self._find.app(app)
        state = self._state(app)
        if self._scaling.find(app) is None:
            self._note_question(state, wait_under_s, queue)
        self.loop.watch(app)
        if not state.has_answered(self._question(app, state)):
            if not state.looking.acquire(timeout=timeout_s):
                raise DeadlineExceeded(f"The load of {app!r} was not measured in time. Try again.")
            try:
                # The look that had the lock may have answered it, or the policies have changed.
                question = self._question(app, state)
                if question and not state.has_answered(question):
                    self._look(record, question, state, may_act=False)
            finally:
                state.looking.release()
        if state.status is None:
            raise Unavailable(
                f"The scaling of {app!r} was just changed by another request. Try again."
            )
        return state.status

    def _note_question(
        self, state: _AppState, wait_under_s: float | None, queue: str | None
    ) -> None:
        """Have an app without a policy measured, also in the queues of earlier questions."""
        bounds = replace(_UNBOUNDED, wait_under_s=wait_under_s or _UNBOUNDED.wait_under_s)
        queues = state.asked.queues if state.asked else frozenset[str]()
        if queue:
            queues |= {queue}
        now = self._clock.monotonic()
        state.asked_groups = {
            it: at for it, at in state.asked_groups.items() if now - at <= ASKED_S
        }
        groups = frozenset(state.asked_groups)
        state.asked = Question(bounds, is_advice=True, queues=queues, groups=groups)
        state.asked_at = now

    def statuses_here(self) -> Iterator[tuple[str, ScalingStatus]]:
        """Yield the status of each app that this branch measures."""
        return ((name, each.status) for name, each in self._apps.items() if each.status)

    def findings(self) -> Iterator[Finding]:
        """Yield a finding for each app whose waiting time this branch cannot keep."""
        for app, status in self.statuses_here():
            question = self._question(app, self._apps[app])
            if question is None:
                continue
            scaled = [each for each in status.groups if not question.advises(each.queues)]
            obstacles = [*filter(None, [status.obstacle, *(each.obstacle for each in scaled)])]
            has_policy = bool(question.policies) or not question.is_advice
            if obstacles and has_policy:
                yield observed(Cause.SCALING_LIMITED, app, "; ".join(obstacles))

    # --- one look -------------------------------------------------------------------------------

    def _question(self, app: str, state: _AppState) -> Question | None:
        """Return what to measure of an app; None if it has no policy and nobody has asked."""
        records = self._records
        now = self._clock.wall()
        scaling = scaling_of(records, app)
        groups = group_scalings_of(records, app)
        if scaling is None and not groups:
            return state.asked
        bounds = None if scaling is None else scaling.at(now).bounds
        policies = {each.queues: own for _, each in groups if (own := each.at(now).bounds)}
        if not (bounds or policies):  # all have expired
            return Question(_ENDED)
        if pause_of(records, app, now):
            waits_s = [each.over(bounds).wait_under_s for each in policies.values()]
            if bounds is not None:
                waits_s.append(bounds.wait_under_s)
            return Question(replace(_ENDED, wait_under_s=max(waits_s)))
        if bounds is not None:
            return Question(bounds, policies=policies)
        # Only groups have policies. The other groups are measured, and left alone.
        return replace(state.asked or Question(_UNBOUNDED, is_advice=True), policies=policies)

    def scale(self, name: str) -> None:
        """Look at an app, and take the steps that are due."""
        state = self._state(name)
        self._expiry.end_what_has_expired(name, timeout_s=WRITE_TIMEOUT_S)
        app = self._find.app(name)
        question = self._question(name, state)
        if question is not None:
            self._look(app, question, state, may_act=True)
        elif self._has_leaving_instance(name):  # temporary instances need no policy
            groups = self._measure(app, Question(_ENDED), state)
            self._steps.take(app, Question(_ENDED), list(retirements(groups)), state.facts)
        else:
            state.rest()

    def _has_leaving_instance(self, app: str) -> bool:
        now = self._clock.wall()
        marks = (mark_of(self._records, each) for each in self._find.instances_of(app))
        return any(each.is_retiring or (each.until or inf) <= now for each in marks)

    def _measure(self, app: App, question: Question, state: _AppState) -> list[GroupLoad]:
        self._applications.insist_on(app, APPLICATION_TIMEOUT_S)
        broker = self._find.broker_of(app)
        if state.probe is None or state.probe[0] != broker:
            state.rest()
            state.probe = broker, self._load_probe_of(broker)
        # Failures matter before a group grows, and until it is calm again.
        growing = [
            name for name, it in state.memory.items() if it.demand.waiting or it.demand.active
        ]
        return state.facts.groups(app, question, state.probe[1], with_outcomes=growing)

    def _look(self, app: App, question: Question, state: _AppState, *, may_act: bool) -> None:
        status = ScalingStatus(branch=self._records.branch_id, as_of=self._clock.wall())
        try:
            groups = self._measure(app, question, state)
        except CymeError as exc:
            obstacle = f"its load is not known: {exc.detail}"
            state.status_of = question
            state.status = replace(status, obstacle=obstacle, is_blind=True)
            return
        give_way()
        planned = self._plan(app, question, groups, state)
        steps = planned.steps
        obstacle = ""
        if app.spec.is_enabled is False:
            steps = tuple(retirements(groups))  # a stopped app does not grow
        elif question.bounds.max and not planned.reports:
            obstacle = "it has no queue; create one, or an instance with queues"
        if may_act:
            state.memory = planned.memory
            # Measuring takes time, in which a caller may have changed the policies.
            if self._can_write() and self._question(app.name, state) == question:
                obstacle = self._steps.take(app, question, steps, state.facts) or obstacle
        state.status_of = question
        state.status = replace(status, groups=planned.reports, obstacle=obstacle)

    def _plan(
        self, app: App, question: Question, groups: Sequence[GroupLoad], state: _AppState
    ) -> ScalingPlan:
        """Return the steps for the groups that have a policy, and the figures of all groups."""
        now = self._clock.monotonic()
        is_releasing = state.facts.is_releasing(app)
        scaled = [each for each in groups if each.queues and not question.advises(each.queues)]
        others = [each for each in groups if each not in scaled]
        advised = [each for each in others if each.queues]
        planned = plan(question.of_app, scaled, state.memory, now, is_releasing=is_releasing)
        advice = plan(question.bounds, advised, state.memory, now, is_releasing=is_releasing)
        steps = [*planned.steps, *retirements(others)]
        if question.policies and not is_releasing:
            steps += self._retiring(advised, "its group has no policy")
        elif not question.bounds.max and not is_releasing:  # the plan leaves stopped ones alone
            taken = {each.instance for each in steps}
            retiring = self._retiring(groups, "scaling has ended")
            steps += [each for each in retiring if each.instance not in taken]
        reports = [*planned.reports, *map(_as_advice, advised, advice.reports)]
        return ScalingPlan(tuple(steps), tuple(reports), {**planned.memory, **advice.memory})

    def _retiring(self, groups: Sequence[GroupLoad], reason: str) -> Iterator[Step]:
        """Yield the steps that remove all added workers from some groups."""
        for group in groups:
            for worker in group.workers:
                instance = self._records.instance(worker.name)
                if instance is None:
                    continue  # it is unmanaged, or was just deleted
                mark = mark_of(self._records, instance)
                if mark.is_added and not mark.is_retiring:
                    yield Step(ScalingAction.RETIRE, group.queues, instance.name, reason)


def _as_advice(group: GroupLoad, report: GroupReport) -> GroupReport:
    if group.workers or not group.depth:
        return report
    where = ", ".join(group.queues)
    obstacle = f"tasks wait in {where} and no worker answers, so their run time is not known"
    return replace(report, obstacle=obstacle)
