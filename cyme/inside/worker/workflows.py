"""Reads from a task's message where the task stands in its workflow, and what is to follow it.

No other place has a Celery workflow: each message carries the rest of its chain, and the callback
of its chord. A sender may put anything into a message, so an unreadable one has no outline.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from kombu.exceptions import KombuError

from cyme.inside.worker.deliveries import fields_of, workflow_of
from cyme.worker_protocol.workflows import UNLOCK_TASK

#: A plan has this many later steps, and this many members of a later group.
STEPS_MAX = 30
MEMBERS_MAX = 5

_UNREADABLE = (AttributeError, KombuError, LookupError, RecursionError, TypeError, ValueError)


class Step:
    """A task, or a group if it has no name. Its id is empty if Celery has not chosen one yet."""

    def __init__(self, uuid: object, name: object = "", size: int = 0) -> None:
        self.uuid = str(uuid or "")
        self.name = str(name)
        self.size = size
        self.after: Step | None = None
        self.inside: Step | None = None
        self.is_minor = False


class Outline:
    """The part of a workflow that one message describes.

    Attributes:
        groups: The groups around the task, the innermost first.
        later: The steps that wait for the task.
        chords: For each of the groups that has a callback: the ids of the group and the callback.
    """

    def __init__(self, name: str) -> None:
        self.own = Step("", name)
        self.groups: list[Step] = []
        self.later: list[Step] = []
        self.links: list[Step] = []
        self.chords: list[dict[str, Any]] = []

    def plan(self) -> str:
        """Return the outline in the form that ``cyme.worker_protocol.workflows`` describes."""
        major = [each for each in (*self.later, *self.links) if not each.is_minor]
        steps = [self.own, *self.groups, *major[:STEPS_MAX]]
        index: dict[Step | None, int] = {step: number for number, step in enumerate(steps)}
        rows = [
            (each.uuid, each.name, index.get(each.after, -1), index.get(each.inside, -1), each.size)
            for each in steps
        ]
        return json.dumps(rows, separators=(",", ":"))

    def follow(self, chain: Sequence[Any], group: object, callback: Any) -> None:
        """Add the rest of the task's chain, and then each group and callback around it."""
        first = self.own
        while True:
            last = first
            for signature in chain:
                last = self._add(signature, last, None, self.later)
            if chain:  # only the last link of a chain names its group
                group, callback = _way_out(chain[-1])
            # Celery gives a chord's callback the id of the chord's own group.
            if not group or any(group == each.uuid for each in self.groups):
                return
            first.inside = first = Step(group)
            self.groups.append(first)
            if not callback:
                return
            steps: list[Step] = []
            self._add(callback, None, None, steps)
            ids = {_id_of(callback), *(each.uuid for each in steps)} - {""}
            is_group = callback.get("subtask_type") == "group"
            self.chords.append({"group": first.uuid, "callback": sorted(ids), "is_group": is_group})
            chain = [callback, *reversed(callback["options"].get("chain") or ())]

    def link(self, callbacks: Any, after: Step) -> None:
        """Add what ``link`` has attached. Celery's first protocol makes chains in this way."""
        for each in [callbacks] if isinstance(callbacks, Mapping) else callbacks or ():
            self.link(each["options"].get("link"), self._add(each, after, None, self.links))

    def _add(self, signature: Any, after: Any, inside: Step | None, steps: list[Step]) -> Step:
        """Add the steps of a signature, and return the last."""
        kind = signature.get("subtask_type")
        parts = signature["kwargs"]
        if kind == "chain":
            for each in parts["tasks"]:
                after = self._add(each, after, inside, steps)
                inside = None
            return after  # type: ignore[no-any-return]
        whole = parts["header"] if kind == "chord" else signature
        members = _members_of(whole) if kind in {"group", "chord"} else None
        if members is None:
            step = Step(_id_of(signature), signature["task"])
        else:
            step = Step(_id_of(whole) or _id_of(signature), size=len(members))
        step.after = after
        step.inside = inside
        steps.append(step)
        for number, member in enumerate(members or ()):
            count_before = len(steps)
            self._add(member, None, step, steps)
            for each in steps[count_before:] if number >= MEMBERS_MAX else ():
                each.is_minor = True
        body = parts["body"] if kind == "chord" else None
        return self._add(body, step, None, steps) if body else step


def outline_of(message: Any) -> Outline | None:
    """Return the outline of a task's message; None if it describes no workflow."""
    try:
        rest = workflow_of(message)
        fields = fields_of(message)
        chain = rest.get("chain")
        links = rest.get("callbacks")
        group = fields.get("group") or fields.get("taskset")
        if fields["task"] == UNLOCK_TASK:
            return _of_unlock(message.payload)
        if not (chain or links or group):
            return None
        outline = Outline(fields["task"])
        outline.follow((chain or ())[::-1], group, rest.get("chord"))
        outline.link(links, outline.own)
    except _UNREADABLE:
        return None
    return outline


def _of_unlock(body: Any) -> Outline:
    args, kwargs = (body["args"], body["kwargs"]) if isinstance(body, Mapping) else body[:2]
    outline = Outline(UNLOCK_TASK)
    outline.follow((), *args[:2])
    outline.chords[0]["members"] = list(_ids_in(kwargs["result"]))
    return outline


def describe(message: Any, fields: dict[str, Any]) -> None:
    """Add a task's place in its workflow to the fields of its event ``task-received``."""
    outline = outline_of(message)
    if outline is not None:
        fields["cyme_plan"] = outline.plan()
        if outline.groups:
            fields["cyme_outer_group"] = outline.groups[-1].uuid


def _id_of(signature: Any) -> str:
    is_signature = isinstance(signature, Mapping)
    return str(signature["options"].get("task_id") or "") if is_signature else ""


def _members_of(group: Any) -> Sequence[Any]:
    """Return the members of a group. The header of a chord may be a plain list, or one task."""
    if not isinstance(group, Mapping):
        return list(group)
    return list(group["kwargs"]["tasks"]) if group.get("subtask_type") == "group" else [group]


def _way_out(signature: Any) -> tuple[Any, Any]:
    """Return the group that a signature's last task belongs to, and that group's callback."""
    kind = signature.get("subtask_type")
    parts = signature["kwargs"]
    options = signature["options"]
    last = parts["tasks"][-1] if kind == "chain" else parts["body"] if kind == "chord" else None
    group, callback = _way_out(last) if last else (None, None)
    return group or options.get("group_id"), callback or options.get("chord")


def _ids_in(results: Any) -> Iterator[str]:
    """Yield the ids of the tasks in results, as ``AsyncResult.as_tuple`` writes them."""
    for (uuid, _parent), members in results:
        yield from [str(uuid)] if members is None else _ids_in(members)
