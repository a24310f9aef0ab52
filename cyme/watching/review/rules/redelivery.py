"""Checks: does a worker keep a message unacknowledged for almost as long as its broker allows?

A worker keeps the message of a task through its countdown. With ``acks_late``, it keeps it through
the run too.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec import Struct

from cyme.base.text.words import duration
from cyme.models.inspection import Holding
from cyme.watching.diagnosis.rules.redelivery import (
    CONSUMER_TIMEOUT_S,
    QUORUM_TIMEOUT_ONLY,
    raising_consumer_timeout,
)
from cyme.watching.review.rules.inputs import ReviewedTask, ReviewedWorker, ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import (
    Doubt,
    Fine,
    Statement,
    for_each_task_with_workers,
    rounded_up,
)

#: A time is near a limit from this part of it on.
NEAR_PART: Final = 2 / 3

#: RabbitMQ checks its consumer timeout this often, in seconds.
CONSUMER_CHECK_S: Final = 60.0


class _Hold(Struct, frozen=True, order=True, gc=False):
    """The longest time for which a worker has kept, or will keep, a message of a task."""

    seconds: float
    is_countdown: bool

    def reason(self, task: ReviewedTask) -> str:
        if self.is_countdown:
            return f"{task.name} has countdowns of up to {duration(self.seconds)}"
        return f"{task.name} runs for up to {duration(self.seconds)} and is acknowledged late"

    def distance(self, limit_s: float, harm: str) -> str:
        if self.seconds >= limit_s:
            return f"That is past the limit, so {harm}."
        return f"With {duration(limit_s - self.seconds)} more, {harm}."


def _hold(facts: ReviewFacts, task: ReviewedTask, worker: ReviewedWorker) -> _Hold:
    countdown_s = task.longest_countdown_s
    run_s = task.longest_s
    for held in task.held_by(worker):
        if held.eta:
            countdown_s = max(countdown_s, held.eta - facts.now)
        if held.holding is Holding.ACTIVE:
            run_s = max(run_s, facts.broker.age(held.began_at))
    if run_s > countdown_s and worker.settings.tasks[task.name].acks_late:
        return _Hold(run_s, is_countdown=False)
    return _Hold(countdown_s, is_countdown=True)


def outlasted_timeout(facts: ReviewFacts, task: ReviewedTask) -> str:
    """Return the timeout that the runs of a task would come near if it were acknowledged late."""
    kind = facts.broker.kind
    if kind.has_consumer_timeout and task.longest_s >= NEAR_PART * CONSUMER_TIMEOUT_S:
        return "consumer_timeout"
    for worker in (each for each in task.workers if not each.facts.keeps_messages):
        limit_s = worker.settings.visibility_timeout_s or kind.visibility_timeout_s
        if kind.visibility_timeout_s and task.longest_s >= NEAR_PART * limit_s:
            return "visibility_timeout"
    return ""


def visibility_timeouts(facts: ReviewFacts) -> Iterator[Statement]:
    kind = facts.broker.kind
    if kind.has_queue_timeouts:
        yield Doubt(f"each queue of {kind.name} has its own timeout; 'cyme why' checks those")
    elif kind.visibility_timeout_s:
        yield from for_each_task_with_workers(_near_visibility_timeout)(facts)


def _near_visibility_timeout(facts: ReviewFacts, task: ReviewedTask) -> Statement:
    kind = facts.broker.kind
    for worker in (each for each in task.workers if not each.facts.keeps_messages):
        limit_s = worker.settings.visibility_timeout_s or kind.visibility_timeout_s
        hold = _hold(facts, task, worker)
        if hold.seconds < NEAR_PART * limit_s:
            continue
        seconds = rounded_up(2 * hold.seconds)
        return Item(
            check=Check.VISIBILITY_TIMEOUT_NEAR,
            app=task.app,
            subject=task.name,
            reason=f"{hold.reason(task)}.",
            evidence=(f"{worker.name} has a visibility_timeout of {duration(limit_s)}.",),
            distance=hold.distance(limit_s, f"{kind.name} delivers it again and it runs twice"),
            cure=f'app.conf.broker_transport_options["visibility_timeout"] = {seconds}',
            advice="Add that after the settings of every application on this broker, because the "
            "shortest timeout applies. Then restart the workers. The tasks of a killed worker will "
            "return later.",
            weight=hold.seconds / limit_s,
        )
    return Fine()


def consumer_timeouts(facts: ReviewFacts) -> Iterator[Statement]:
    if facts.broker.kind.has_consumer_timeout:
        yield from for_each_task_with_workers(_near_consumer_timeout)(facts)


def _near_consumer_timeout(facts: ReviewFacts, task: ReviewedTask) -> Statement:
    hold = max(_hold(facts, task, worker) for worker in task.workers)
    if hold.seconds < NEAR_PART * CONSUMER_TIMEOUT_S or _has_outlasted_default(task):
        return Fine()
    name = facts.broker.kind.name
    if facts.broker.rabbitmq_version >= QUORUM_TIMEOUT_ONLY:
        return Doubt(f"{hold.reason(task)}, which harms only if its queue is a quorum queue")
    cure, advice = raising_consumer_timeout(rounded_up(2 * hold.seconds))
    return Item(
        check=Check.CONSUMER_TIMEOUT_NEAR,
        app=task.app,
        subject=task.name,
        reason=f"{hold.reason(task)}.",
        evidence=(f"The default consumer_timeout of {name} is {duration(CONSUMER_TIMEOUT_S)}.",),
        distance=hold.distance(CONSUMER_TIMEOUT_S, f"{name} closes the channel of its worker"),
        cure=cure,
        advice=f"{advice} {name} does not tell Cyme that value, so mute this item once you have "
        "raised it.",
        is_certain=False,
        weight=hold.seconds,
    )


def _has_outlasted_default(task: ReviewedTask) -> bool:
    """Return whether one delivery has lasted so long that the timeout must have been raised."""
    is_late = all(options.acks_late for _, options in task.options())
    ends = ((each.ended_at if is_late else each.started_at, each) for each in task.runs)
    held_s = (at - run.received_at for at, run in ends if at is not None)
    return max(held_s, default=0.0) > CONSUMER_TIMEOUT_S + 2 * CONSUMER_CHECK_S
