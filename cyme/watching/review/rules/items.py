"""The result of a review: plain values that branches send to each other."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from cyme.models.catalogue import Check as Check  # noqa: PLC0414 - rules take it with Item

#: The most items of one check. The gravest stay.
ITEMS_MAX: Final = 20

_RANKS: Final = {check.value: rank for rank, check in enumerate(Check)}


class Item(Struct, frozen=True, kw_only=True):
    """A mistake. Its check, its app and its subject name it.

    Attributes:
        check: A ``Check``; a text, so that an item of a later release can be read.
        subject: A task, a group of workers, or the masked URL of a broker.
        reason: The mistake in one sentence.
        evidence: What was measured, in sentences.
        distance: How near the harm is, in one sentence.
        cure: Python or a command that works as it is; ``advice`` says where it belongs. It is empty
            if Cyme lacks the facts for that, and ``advice`` then describes the cure.
        is_certain: Whether the cause was observed, and not only inferred.
        weight: Orders the items of one check. A larger one does more harm.
    """

    check: str
    app: str = ""
    subject: str
    reason: str
    evidence: tuple[str, ...]
    distance: str
    cure: str = ""
    advice: str
    is_certain: bool = True
    weight: float = 0.0


class Unknown(Struct, frozen=True):
    """Why a check cannot tell, as a clause. An empty ``check`` stands for all."""

    check: str
    why: str


class Passed(Struct, frozen=True):
    """A check has had its facts, and has found nothing. ``text`` says so in a sentence."""

    check: str
    text: str


class Review(Struct, frozen=True, kw_only=True):
    items: tuple[Item, ...] = ()
    unknown: tuple[Unknown, ...] = ()
    passed: tuple[Passed, ...] = ()


def together(parts: Iterable[Review]) -> Review:
    """Merge reviews. A check has passed only if no part has an item of it, or a doubt."""
    every = list(parts)
    by_name = {(it.check, it.app, it.subject): it for part in every for it in part.items}
    items = sorted(by_name.values(), key=lambda it: (_rank(it.check), -it.weight, it.subject))
    unknown = dict.fromkeys(each for part in every for each in part.unknown)
    open_checks = {each.check for each in items} | {each.check for each in unknown}
    passed = {each for part in every for each in part.passed if each.check not in open_checks}
    return Review(
        items=tuple(_gravest(items)),
        unknown=tuple(sorted(unknown, key=lambda each: _rank(each.check))),
        passed=tuple(sorted(passed, key=lambda each: _rank(each.check))),
    )


def _rank(check: str) -> int:
    return _RANKS.get(check, len(_RANKS))


def _gravest(items: Iterable[Item]) -> list[Item]:
    by_check: dict[str, list[Item]] = {}
    for item in items:
        by_check.setdefault(item.check, []).append(item)
    return [item for of_check in by_check.values() for item in of_check[:ITEMS_MAX]]
