"""Rolls out the releases of a week through the gate, and notes each wrong answer of a watch."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

import gevent
import msgspec
from gevent.pool import Group

from cyme.cli.releases import has_nothing_to_judge
from cyme.client.replies.releases import VerdictInfo
from cyme.models.access import Caller, Role
from cyme.watching.listing.filters import LIMIT_MAX, TaskFilter
from tests.support.days.weeks import WARM_UP_S, WORKLOADS, Flaw, Rollout, Strategy, Week
from tests.support.playing.branch import REQUEST_S, Branch, running
from tests.support.playing.virtual_time import VirtualClock, virtual_time
from tests.support.playing.weeks.databases import connected
from tests.support.playing.weeks.pods import Containers, Deployment

#: The default timeout of ``cyme wait release``, in seconds.
GATE_S = 600.0
WATCHES = 2

#: Periodic work costs far more than the workers do. So the watches judge as rarely as they do for a
#: large fleet, and write their history less often.
_PERIODS_S = {
    "cyme.watching.releases.attached.loop.NOTICE_PERIOD_S": 5.0,
    "cyme.watching.releases.attached.use_cases.VERDICT_POLL_S": 5.0,
    "cyme.watching.releases.inquiries.INQUIRY_PERIOD_S": 20.0,
    "cyme.watching.history.history.WRITE_PERIOD_S": 10.0,
}

_AS_FLEET_FILE: dict[str, Any] = {"caller": Caller(Role.ADMIN, "--apply"), "timeout_s": REQUEST_S}


@dataclass(slots=True)
class _Watch:
    branch: Branch
    stack: ExitStack
    checked_alerts: int = 0


class Pipeline:
    """``mistakes`` has a sentence for each wrong answer. ``tell`` gets each answer of a gate."""

    def __init__(self, week: Week, clock: VirtualClock, tell: Callable[[str], object]) -> None:
        self.mistakes: list[str] = []
        self._week = week
        self._clock = clock
        self._tell = tell
        self._containers = {each: Containers(each, week.day_of(each), clock) for each in WORKLOADS}
        self._database = connected(list(self._containers.values()))
        self._deployments = {
            name: Deployment(name, [it for of, it in self._containers.items() if of.pods == name])
            for name in dict.fromkeys(each.pods for each in WORKLOADS)
        }
        self._watches: list[_Watch] = []
        self._greenlets = Group()

    def run(self) -> None:
        for containers in self._containers.values():
            containers.start()
        for deployment in self._deployments.values():
            self._greenlets.spawn(deployment.run)
        for _ in range(WATCHES):
            self._start_watch()
        latest = None
        for rollout in self._week.rollouts:
            if rollout.has_new_watch:
                self._sleep_until(rollout.at_s - WARM_UP_S)
                self._check_watches(latest)
                self._start_watch()
                self._watches.pop(0).stack.close()
                gevent.sleep(WARM_UP_S)
                latest = None
            self._sleep_until(rollout.at_s)
            self._check_watches(latest)
            self._roll_out(rollout)
            latest = rollout
        self._sleep_until(self._week.length_s)
        self._check_watches(latest)

    def close(self) -> None:
        self._greenlets.kill()
        for watch in self._watches:
            watch.stack.close()

    def _sleep_until(self, at_s: float) -> None:
        gevent.sleep(max(0.0, at_s - self._clock.now_s))

    def _start_watch(self) -> None:
        """Its fleet file has the queue of the Jobs, and the app on the other database."""
        stack = ExitStack()
        branch = stack.enter_context(running(self._database))
        self._watches.append(_Watch(branch, stack))
        for workload, containers in self._containers.items():
            if workload.database:
                spec = {"broker": containers.address}
                branch.service.apps.put(workload.app, spec, **_AS_FLEET_FILE)
            if workload.database or not workload.replicas:
                branch.service.queues.put(workload.app, workload.queue, **_AS_FLEET_FILE)

    # --- rollouts --------------------------------------------------------------------------------

    def _roll_out(self, rollout: Rollout) -> None:
        containers = self._containers[rollout.workload]
        containers.build(rollout.release, rollout.flaw)
        deployment = self._deployments[rollout.workload.pods]
        earlier = deployment.images
        deployment.images = {**earlier, containers: rollout.release}
        rolling = self._greenlets.spawn(_begin, deployment, rollout.strategy)
        asking = [self._greenlets.spawn(self._passes, it.branch, rollout) for it in self._watches]
        answers = [each.get() for each in asking]
        rolling.kill()
        if rollout.flaw is not Flaw.NONE or not all(answers):
            deployment.images = earlier
        deployment.roll()

    def _passes(self, watch: Branch, rollout: Rollout) -> bool:
        """Return whether the guide's line exits with 0."""
        workload = rollout.workload
        judgement = watch.service.verdicts.wait(
            workload.app, rollout.release, group=workload.group, is_strict=False, wait_s=GATE_S
        )
        answer = VerdictInfo(msgspec.json.decode(msgspec.json.encode(judgement)))
        allows_unknown = rollout.strategy is not Strategy.CANARY
        passes = answer.verdict == "good" or (allows_unknown and has_nothing_to_judge(answer))
        outcome = "has passed" if passes else "is undone"
        sentence = f"{rollout} {outcome} as {answer.verdict}: {answer.reason}"
        self._tell(f"after {self._clock.now_s - rollout.at_s:.0f} s, {sentence}")
        if passes != (rollout.flaw is Flaw.NONE):
            self.mistakes.append(sentence)
        return passes

    # --- checks ----------------------------------------------------------------------------------

    def _check_watches(self, rollout: Rollout | None) -> None:
        """Check the time since the last check, in which there was at most this rollout."""
        for watch in self._watches:
            self._check_alerts(watch, rollout)
            self._check_tasks(watch.branch)

    def _check_alerts(self, watch: _Watch, rollout: Rollout | None) -> None:
        harmed = rollout.workload.app if rollout and rollout.flaw is not Flaw.NONE else ""
        when = f"after {rollout}" if rollout else f"before {self._clock.now_s:.0f} s"
        alerts = watch.branch.alerts()
        for alert in alerts[watch.checked_alerts :]:
            self._tell(f"  alert for {alert.app}: {alert.reason}")
            if alert.app != harmed:
                self.mistakes.append(f"a false alert for {alert.app} {when}: {alert.reason}")
        watch.checked_alerts = len(alerts)
        for each in watch.branch.loops.alerts.firing():
            self.mistakes.append(f"{each.kind} stays open {when}: {each.reason}")

    def _check_tasks(self, watch: Branch) -> None:
        now_s = self._clock.now_s
        for workload in WORKLOADS:
            wanted = TaskFilter(names=(workload.task,), limit=LIMIT_MAX)
            apps = {each.app for each in watch.service.task_reports.recent(wanted)}
            if apps != {workload.app}:
                self.mistakes.append(f"{workload.task} shows under {apps} at {now_s:.0f} s")


def _begin(deployment: Deployment, strategy: Strategy) -> None:
    """Take the steps of a rollout that do not wait for its verdict."""
    if strategy is Strategy.ROLLING:
        deployment.roll()
        return
    if strategy is Strategy.RECREATE:
        deployment.delete_outdated()
    deployment.add(deployment.images, 1 if strategy is Strategy.CANARY else deployment.replicas)


def play(week: Week, tell: Callable[[str], object] = id) -> list[str]:
    """Play a week, and return what the watches have got wrong."""
    with ExitStack() as stack:
        for name, period_s in _PERIODS_S.items():
            stack.enter_context(patch(name, period_s))
        pipeline = Pipeline(week, stack.enter_context(virtual_time()), tell)
        stack.callback(pipeline.close)
        pipeline.run()
    return pipeline.mistakes
