"""Compares the worker lines of a Procfile with the instances of an app, which a deploy keeps.

A line belongs to all instances with its queues. So their number and their names do not count.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from typing import TYPE_CHECKING, Any

from cyme.base.text.masking import masked_text, secrets_of
from cyme.cli.rows import infos
from cyme.cli.shipping.draft import Draft, NewWorker
from cyme.cli.shipping.separation import masked_word
from cyme.client.replies.workers import InstanceInfo
from cyme.models.names import direct_queue, is_stand_in

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

#: A line without these options resets them. One without a concurrency fits any.
_RESET = ("pool", "arguments")


def report(session: CommandSession, app: str, draft: Draft) -> None:
    """Print the commands that make the instances equal to the lines, if they differ."""
    model = session.client.apps.of(app)
    application = model.application()
    rows = infos(model.instances.all())
    drift = Drift(
        app=app,
        draft=draft,
        instances=[it for it in rows if not is_stand_in(it.name, tuple(it.queues))],
        consumed=application.consumed,
        declared=[*(each.name for each in application.queues), *model.queues.all_names()],
    )
    if commands := list(drift.commands()):
        session.warn(
            f"The workers of {app} differ from {draft.reading.workers.origin}, and a deploy keeps "
            "their settings. To apply its lines, run:"
        )
        secrets = [each for row in rows for each in secrets_of(row.env or {})]
        for words in commands:
            shown = (masked_text(masked_word(each), secrets) for each in words)
            session.info(f"  cyme {shlex.join(shown)}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Drift:
    app: str
    draft: Draft
    instances: Sequence[InstanceInfo]
    consumed: Sequence[str]  # by a worker that names no queues
    declared: Sequence[str]

    def commands(self) -> Iterator[list[str]]:
        lines = self.draft.workers
        used = {name for each in self.instances for name in each.queues}
        for queue in sorted({it for each in lines for it in each.queues} - {*self.declared, *used}):
            yield ["create", "queue", queue, "-a", self.app]
        free = [it for it in self.instances if not any(self._fits(line, it) for line in lines)]
        taken = {each.name for each in self.instances}
        names = (name for number in count(1) if (name := f"{self.app}-{number}") not in taken)
        served: set[str] = set()  # the queues of the lines that have an instance
        for line in lines:
            if any(self._has_queues(line, each) for each in self.instances):
                served.update(line.queues or self.consumed)
            if any(self._fits(line, each) for each in self.instances):
                continue
            if group := [each for each in free if self._has_queues(line, each)]:
                free = [each for each in free if each not in group]
                changes = {key: it for row in group for key, it in self._changes(line, row).items()}
                yield ["set", "instance", *(each.name for each in group), *_words(changes)]
            else:
                queues = {"queues": ",".join(line.queues)} if line.queues else {}
                words = _words({**queues, **self._stated(line)})
                yield ["create", "instance", next(names), "-a", self.app, *words]
        if left := [each.name for each in free if self._is_left_over(each, served)]:
            yield ["delete", "instance", *left]

    def _is_left_over(self, row: InstanceInfo, served: set[str]) -> bool:
        """Return whether an instance has lost its line. One with another name never had a line."""
        return (
            re.fullmatch(rf"{re.escape(self.app)}-\d+", row.name) is not None
            and not row.scaling
            and not self._queues_of(row) <= served
        )

    def _fits(self, line: NewWorker, row: InstanceInfo) -> bool:
        return self._has_queues(line, row) and not self._changes(line, row)

    def _has_queues(self, line: NewWorker, row: InstanceInfo) -> bool:
        return set(line.queues or self.consumed) == self._queues_of(row)

    def _queues_of(self, row: InstanceInfo) -> set[str]:
        return set(row.queues) - {direct_queue(row.name)} or set(self.consumed)

    def _stated(self, line: NewWorker) -> dict[str, Any]:
        stated = dict(line.parameters)
        shared = self.draft.reading.workers.app_parameters
        env = {**shared.get("env", {}), **stated.pop("env", {})}
        return stated | _variables(env)

    def _changes(self, line: NewWorker, row: InstanceInfo) -> dict[str, Any]:
        wanted = {key: None for key in _RESET if key in row.own} | self._stated(line)
        ignored = {"broker", "result_backend"}  # a reply masks their passwords
        if row.scaling and row.scaling.concurrency:
            ignored |= {"min_concurrency", "max_concurrency"}
        now = {**row, **_variables(row.env or {})}
        return {key: it for key, it in wanted.items() if key not in ignored and now.get(key) != it}


def _variables(env: Mapping[str, str]) -> dict[str, str]:
    return {f"env.{name}": value for name, value in env.items()}


def _words(parameters: Mapping[str, Any]) -> list[str]:
    return [f"{name}={'' if value is None else value}" for name, value in parameters.items()]
