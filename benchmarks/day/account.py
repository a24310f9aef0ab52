"""What Cyme tells of a day: its task list, the periods that it lacks, and ``cyme why``."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from cyme.client import Client, ClientError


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

    def ask_why(self, client: Client) -> None:
        asked_at = time.time()
        try:
            diagnosis = client.why()
        except ClientError as error:
            self.answers.append(Answer(asked_at, f"No answer: {error}"))
        else:
            causes = tuple(each.cause for each in diagnosis.findings)
            self.answers.append(Answer(asked_at, diagnosis.verdict, causes))

    def read_history(self, client: Client, tasks_max: int) -> None:
        self.states = {each.uuid: each.state for each in client.all_tasks(limit=tasks_max)}
        self.missing_periods = [
            Period(_moment(each.since), _moment(each.until), each.reason)
            for each in client.missing_periods()
        ]
        self.ask_why(client)


def _moment(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()
