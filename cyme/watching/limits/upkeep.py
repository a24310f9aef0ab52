"""Looks after the lines of limits at the brokers that this branch leads.

A line has only its workers to look after it otherwise, and the last one may be killed. Laws:

* Each round reads the lines, which keeps them in use under a policy that deletes unused queues.
* The tasks of a line return to their queue once no worker that applies limits has consumed from it
  for ``UNSERVED_S``, and the broker counts no server. That grants nothing, so a wrong guess exceeds
  no limit (``cyme.inside.worker.limits``).
* The lines of a paused queue stay, because its workers come back to them. So do paused calls.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.text.words import counted
from cyme.brokers.surveys import LimitReader
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.models.application import Application
from cyme.models.limits import LimitUsage
from cyme.models.names import direct_queue
from cyme.models.records import App, Broker, Instance
from cyme.models.running_workers import Presence
from cyme.models.status import InstanceState
from cyme.watching.limits.use_cases import APPS_AT_A_TIME, AppLimits
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.workers.use_cases import Workers
from cyme.worker_protocol.additions import LIMITS_ADDITION

logger = logging.getLogger(__name__)

#: The pause between two rounds, and the same while a line has no worker. In seconds.
UPKEEP_PERIOD_S: Final = 10.0
UNSERVED_PERIOD_S: Final = 2.5
#: A worker that restarts within this many seconds finds its lines as they were.
UNSERVED_S: Final = 10.0

#: The timeouts for reading the lines of an app, and for moving those of one limit, in seconds.
READ_LINES_TIMEOUT_S: Final = 5.0
GIVE_BACK_TIMEOUT_S: Final = 20.0

_SERVING: Final = frozenset({InstanceState.STARTING, InstanceState.RUNNING})


class LineUpkeep(UseCases):
    def __init__(
        self,
        context: Context,
        limits: AppLimits,
        limit_reader: LimitReader,
        statuses: InstanceStatuses,
        workers: Workers,
        queue_monitor: QueueMonitor,
    ) -> None:
        super().__init__(context)
        self._limits = limits
        self._limit_reader = limit_reader
        self._statuses = statuses
        self._workers = workers
        self._queue_monitor = queue_monitor
        self._unserved_since: dict[str, dict[str, float]] = {}  # by app and queue
        self._longest: dict[str, Mapping[str, int]] = {}  # the longest line of each app
        self._rounds = PeriodicTask(self.step, period_s=self._pause_s, what="looking after lines")

    def start(self) -> None:
        self._rounds.start()

    def stop(self, timeout_s: float) -> None:
        self._rounds.stop(timeout_s)

    def _pause_s(self) -> float:
        return UNSERVED_PERIOD_S if any(self._unserved_since.values()) else UPKEEP_PERIOD_S

    def step(self) -> None:
        apps = filter(None, map(self._records.app, self._limits.limited_apps()))
        brokers = {each.name: self._find.broker_of(each) for each in apps}
        led = [name for name, broker in brokers.items() if self._leaders.is_here(broker)]
        self._unserved_since = {name: self._unserved_since.get(name, {}) for name in led}
        self._longest = {name: self._longest.get(name, {}) for name in led}
        timeout_s = 2 * READ_LINES_TIMEOUT_S + GIVE_BACK_TIMEOUT_S
        done = for_all(led, self._look_after, at_once_max=APPS_AT_A_TIME, timeout_s=timeout_s)
        for name, error in done.errors.items():  # the diagnosis reports the broker's fault
            logger.debug("cannot look after the lines of %s: %s", name, error.detail)
            self._unserved_since[name] = {}
        self._name_longest_lines({name: brokers[name] for name in led})

    def _name_longest_lines(self, brokers: Mapping[str, Broker]) -> None:
        """Have the probe of each broker check the longest lines of its apps for a policy."""
        pollers = self._queue_monitor.pollers
        for poller in pollers.by_access.values():
            lengths: dict[str, int] = {}
            for app, broker in brokers.items():
                if pollers.of(broker) is poller:
                    lengths.update(self._longest[app])
            poller.probe.follow_lines(lengths)

    def _look_after(self, name: str) -> None:
        app = self._find.app(name)
        broker = self._find.broker_of(app)
        usages = self._limits.limit_usage_here(name, timeout_s=READ_LINES_TIMEOUT_S)
        self._longest[name] = self._longest_line(app, broker, usages)
        now = self._clock.monotonic()
        before = self._unserved_since[name]
        since = {queue: before.get(queue, now) for queue in self._unserved(app, broker, usages)}
        self._unserved_since[name] = since
        due = {queue for queue, at in since.items() if now - at >= UNSERVED_S}
        got_tasks: set[str] = set()
        for usage in usages:
            if queues := due.intersection(usage.waiting):
                got_tasks |= self._give_back(app, broker, usage.task, queues)
        since.update(dict.fromkeys(due - got_tasks, now))  # they have a server, or are full

    def _longest_line(
        self, app: App, broker: Broker, usages: Sequence[LimitUsage]
    ) -> Mapping[str, int]:
        """Return the line that a policy would bound first, with its length."""
        waiting = Counter({(it.task, queue): n for it in usages for queue, n in it.waiting.items()})
        if not (waiting and broker.kind.has_queue_arguments):
            return {}
        [((task, queue), _)] = waiting.most_common(1)
        limits = [self._limits.stored(app.name, task)]
        lines = self._limit_reader.lines_of_queue(
            broker, app.name, limits, queue, timeout_s=READ_LINES_TIMEOUT_S
        )
        return dict(Counter({each.name: each.length for each in lines}).most_common(1))

    def _unserved(self, app: App, broker: Broker, usages: Sequence[LimitUsage]) -> set[str]:
        """Return the queues with lines from which no known worker takes limited tasks."""
        unpaused = (each for each in usages if each.paused < each.waiting_count)
        queues = {queue for each in unpaused for queue in each.waiting} - set(app.paused_queues)
        if not queues:
            return queues
        for instance in filter(self._applies_limits, self._records.instances_of(app.name)):
            queues -= {*self._find.queues_consumed(instance), direct_queue(instance.name)}
        running = [
            it for it in self._workers.unsupervised_on(broker) if it.state is Presence.RUNNING
        ]
        return {
            it for it in queues if not any(each.may_serve_limits(app.name, it) for each in running)
        }

    def _applies_limits(self, instance: Instance) -> bool:
        application = (
            self._find_application(instance, self._find.app(instance.app)) or Application()
        )
        disabled = self._find.effective(instance).disabled_additions or ()
        is_left_out = LIMITS_ADDITION in {*disabled, *dict(application.missing_additions)}
        return not is_left_out and self._statuses.of(instance).status.state in _SERVING

    def _give_back(self, app: App, broker: Broker, task: str, queues: Collection[str]) -> set[str]:
        """Return the queues that have got tasks."""
        limit = self._limits.stored(app.name, task)
        counts = self._limit_reader.give_back(
            broker, app.name, limit, queues, timeout_s=GIVE_BACK_TIMEOUT_S
        )
        moved = +Counter(counts)
        for queue, count in moved.items():
            tasks = f"{counted(count, 'task')} of {task}"
            reason = f"{tasks} returned to {queue}: no worker serves the line of the limit"
            self._journal.record(
                "limit.tasks-returned", reason, app=app.name, task=task, queue=queue, count=count
            )
        return set(moved)
