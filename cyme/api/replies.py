"""Shared types and helpers for building responses."""

from __future__ import annotations

from typing import TypeVar
from urllib.parse import quote

import falcon
import msgspec

from cyme.models.workers import RunningTasks

Reply = TypeVar("Reply", bound=msgspec.Struct)

encode = msgspec.json.Encoder().encode


class Figures(msgspec.Struct, frozen=True, kw_only=True):
    """A reply whose floats are rounded to three decimals. More digits would be noise."""

    def __post_init__(self) -> None:
        for name in self.__struct_fields__:
            figure = getattr(self, name)
            if isinstance(figure, float):
                msgspec.structs.force_setattr(self, name, round(figure, 3))


class TasksReply(msgspec.Struct, frozen=True):
    """The number of tasks that a worker finishes before it ends, and the runtime of the oldest."""

    running: int
    longest_s: float


class Ok(msgspec.Struct, frozen=True):
    """Success. ``tasks`` describes the tasks that a worker must finish first, if any.

    ``note`` is a sentence for the user about an effect that may be unexpected.
    """

    ok: str = "ok"
    tasks: TasksReply | msgspec.UnsetType = msgspec.UNSET
    note: str | msgspec.UnsetType = msgspec.UNSET


def ok_with(tasks: RunningTasks | None, note: str = "") -> Ok:
    """Return ``Ok`` with the tasks that a worker must finish first."""
    if tasks is None or not tasks.count:
        return Ok(note=note or msgspec.UNSET)
    return Ok(tasks=TasksReply(tasks.count, round(tasks.longest_s, 1)), note=note or msgspec.UNSET)


def reply(kind: type[Reply], model: object, **others: object) -> Reply:
    """Build a reply from ``others`` and from the model's attributes of the same names.

    Nested objects are converted in the same way. Unix times become datetimes.
    """
    if others:
        names = kind.__struct_fields__
        model = others | {name: getattr(model, name) for name in names if name not in others}
    return msgspec.convert(model, kind, strict=False, from_attributes=True)


def created(resp: falcon.Response, location: str) -> None:
    """Answer with 201 and the path of the new object."""
    resp.status = 201
    resp.set_header("Location", location)


def path_of(*segments: str) -> str:
    """Return the canonical path of a resource, from its segments."""
    return "/" + "".join(f"{quote(segment, safe='')}/" for segment in segments)
