"""Limits over all workers of an app."""

from __future__ import annotations

from cyme.client.messages import path_of
from cyme.client.models import Field, Model, names
from cyme.client.replies.apps import LimitInfo
from cyme.client.sections import Section


class Limit(Model):
    """A limit, named after its task. The figures are None if the broker did not give them."""

    kind = "Limit"
    _shape = LimitInfo
    info: LimitInfo

    at_once: Field[int | None] = Field("How many tasks may run at a time.")
    rate: Field[str | None] = Field("How many tasks may start in a period: ``100/m``.")
    per: Field[str | None] = Field("The argument whose values each have their own limit.")
    total: Field[int | None] = Field("How many tasks may run at a time over all values.")
    is_deleted: Field[bool] = Field("Whether it has no numbers, but a pause or waiting tasks.")
    in_use: Field[int | None] = Field("How many tasks run.")
    waiting: Field[int | None] = Field("How many tasks wait.")
    ready: Field[int | None] = Field("How many of the waiting tasks lack only a free worker.")
    waiting_values: Field[int | None] = Field("For how many values of ``per`` tasks wait.")
    waiting_by_queue: Field[dict[str, int] | None] = Field("How many tasks of each queue wait.")
    warning: Field[str] = Field("Why it may have no effect, or has no figures; mostly empty.")
    is_paused: Field[bool] = Field("Whether the whole task is paused.")
    paused_for: Field[tuple[str, ...]] = Field("The paused values: ``tenant=acme``.", names)
    paused: Field[int | None] = Field("How many of the waiting tasks a pause holds back.")

    @property
    def app(self) -> str:
        return self._path[0]


class Limits(Section[Limit]):
    """The limits of an app, by the names of their tasks."""

    model = Limit

    def add(
        self,
        task: str,
        *,
        at_once: int | None = None,
        rate: str | None = None,
        per: str | None = None,
        total: int | None = None,
        must_be_new: bool = False,
        if_match: str | None = None,
    ) -> Limit:
        """Create or change a limit, and return it without figures; ``refresh`` reads those.

        Args:
            at_once: How many tasks may run at a time.
            rate: How many tasks may start in a period: ``100/m``, ``5/10s``.
            per: An argument of the task. ``at_once`` and ``rate`` then apply to each value.
            total: How many tasks may run at a time over all values of ``per``.
        """
        members = {"at_once": at_once, "rate": rate, "per": per, "total": total}
        return self._put(task, members, nowait=False, must_be_new=must_be_new, if_match=if_match)

    def pause(self, task: str, *, only: str | None = None) -> LimitInfo:
        """Start no task of that name until ``resume``. It needs no limit, and keeps its own.

        The answer's ``warning`` names the workers that ignore the pause.

        Args:
            only: Pause just the calls with one value of an argument: ``tenant=acme``.
        """
        path = path_of(*self._path, task, "pause")
        return self._calls.read(LimitInfo, "POST", path, query={"only": only})

    def resume(self, task: str, *, only: str | None = None) -> LimitInfo:
        """End all pauses of a task, or ``only`` that of one value."""
        path = path_of(*self._path, task, "resume")
        return self._calls.read(LimitInfo, "POST", path, query={"only": only})
