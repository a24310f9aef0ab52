"""Decides what new parameters of a task mean for its messages that wait.

A message with a countdown outlasts the trial, so no trial shows that the new code refuses it. That
stops a deploy. It is only a doubt if Cyme cannot read the arguments, or if the message is in its
queue, where an earlier worker may still take it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from cyme.base.text.words import counted
from cyme.models.releases.outlines import Call
from cyme.watching.releases.rules.signatures import Narrowed


class WaitingCall(NamedTuple):
    """A message of a task. ``call`` is None if its arguments are not known."""

    task: str
    call: Call | None
    is_scheduled: bool


class Waiting(NamedTuple):
    """The messages that were found. It ``is_whole`` if all their queues were read to the end."""

    calls: Sequence[WaitingCall] = ()
    is_whole: bool = True


def objection(tasks: Iterable[Narrowed], waiting: Sequence[WaitingCall]) -> str:
    """Return why a deploy must restart no worker; empty if it may."""
    scheduled = [each for each in waiting if each.is_scheduled]
    for task in tasks:
        if refusals := [each for each in _refusals(task, scheduled) if each]:
            messages = counted(len(refusals), "message")
            return (
                f"{task.task} would refuse the arguments of {messages} with a countdown or an "
                f"ETA: {refusals[0]}. Keep the task compatible with its waiting messages, or "
                "cancel them"
            )
    return ""


def doubts(tasks: Iterable[Narrowed], waiting: Sequence[WaitingCall]) -> Iterator[str]:
    for task in tasks:
        refusals = _refusals(task, waiting)
        if certain := [each for each in refusals if each]:
            messages = counted(len(certain), "waiting message")
            yield f"the new {task.task} refuses the arguments of {messages}: {certain[0]}"
        elif unknown := refusals.count(None):
            messages = counted(unknown, "waiting message")
            yield f"the new {task.task} has other parameters, and may refuse {messages}"


def _refusals(task: Narrowed, waiting: Iterable[WaitingCall]) -> list[str | None]:
    calls = [each.call for each in waiting if each.task == task.task]
    by_call = {call: task.refusal_of(call) for call in set(calls)}
    return [by_call[call] for call in calls]
