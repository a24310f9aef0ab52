"""What Cyme tells of a day: its task list, the periods that it lacks, and ``cyme why``."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from cyme.client import Client, ClientError


class Claim(NamedTuple):
    """A finding, or an alert with its kind as the cause and its subject as the name."""

    at: float
    cause: str
    name: str = ""
    tasks: tuple[str, ...] = ()
    is_certain: bool = True
    reason: str = ""
    advice: str = ""


class Conclusion(NamedTuple):
    """When the task list first showed a task in a state that no event gives."""

    at: float
    task: str
    state: str
    reason: str


class Answer(NamedTuple):
    """What ``cyme why`` said."""

    at: float
    verdict: str
    causes: tuple[str, ...] = ()

    @property
    def is_all_well(self) -> bool:
        return self.verdict.startswith("All is well")


class Period(NamedTuple):
    since: float
    until: float
    reason: str


@dataclass(slots=True)
class Account:
    #: The state of each task in the task list, by its id.
    states: dict[str, str] = field(default_factory=dict)
    missing_periods: list[Period] = field(default_factory=list)
    #: The last answer follows the last reading of the task list.
    answers: list[Answer] = field(default_factory=list)
    findings: list[Claim] = field(default_factory=list)
    alerts: list[Claim] = field(default_factory=list)
    conclusions: list[Conclusion] = field(default_factory=list)

    def ask_why(self, client: Client) -> None:
        asked_at = time.time()
        try:
            diagnosis = client.why()
        except ClientError as error:
            self.answers.append(Answer(asked_at, f"No answer: {error}"))
        else:
            causes = tuple(each.cause for each in diagnosis.findings)
            self.answers.append(Answer(asked_at, diagnosis.verdict, causes))
            self.findings += (
                Claim(
                    asked_at,
                    it.cause,
                    it.name,
                    tuple(it.tasks),
                    it.is_certain,
                    it.reason,
                    it.advice,
                )
                for it in diagnosis.findings
            )

    def note_conclusions(self, client: Client, tasks_max: int) -> None:
        """Remember each ``LOST`` and ``UNKNOWN``, because a later event may replace it."""
        known = {(each.task, each.state) for each in self.conclusions}
        with suppress(ClientError):
            self.conclusions += (
                Conclusion(time.time(), each.uuid, each.state, each.exception or "")
                for each in client.all_tasks(state=("LOST", "UNKNOWN"), limit=tasks_max)
                if (each.uuid, each.state) not in known
            )

    def read_alerts(self, client: Client) -> None:
        self.alerts = [
            Claim(_moment(it.at), it.data["alert"], it.data["subject"], reason=it.reason)
            for it in client.event_infos(kind="alert.firing", limit=1000)
        ]

    def read_history(self, client: Client, tasks_max: int) -> None:
        self.states = {each.uuid: each.state for each in client.all_tasks(limit=tasks_max)}
        self.missing_periods = [
            Period(_moment(each.since), _moment(each.until), each.reason)
            for each in client.missing_periods()
        ]
        self.ask_why(client)


def _moment(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()
