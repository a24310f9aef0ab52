"""Turns the client's answers into rows: the members of the API, unchanged and in their order."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict

from cyme.cli.text.tables import Row
from cyme.client.branches import Move
from cyme.client.info import Info, plain
from cyme.client.models import Model


def as_row(answer: Model | Info | Move) -> Row:
    """Return an answer as plain values, which ``-o json`` can print."""
    if isinstance(answer, Move):
        return asdict(answer)
    row: Row = plain(answer.info if isinstance(answer, Model) else answer)
    return row


def as_rows(answers: Iterable[Model | Info | Move]) -> list[Row]:
    return [as_row(each) for each in answers]
