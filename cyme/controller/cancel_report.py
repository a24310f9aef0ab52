"""The result of a cancel, and the sentences that say where it falls short."""

from __future__ import annotations

from collections.abc import Iterable

from cyme.lazy_dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Cancelled:
    """The result of a cancel, or its forecast.

    Attributes:
        count: Tasks that will not run, and running tasks that were ended.
        terminated: The running tasks among them.
        running: Tasks that had begun and go on.
        missed: Tasks that were found waiting and ran before their worker knew of the cancel.
        unread: Messages in RabbitMQ that were not read, and that the cancel reaches if they match.
        out_of_reach: How many more tasks at most may match and run all the same.
        unreached: The brokers that did not answer.
        is_complete: Whether all tasks that match are cancelled, and ended if that was asked for.
        warnings: The reasons why not, and other things to know, in sentences.
    """

    count: int = 0
    terminated: int = 0
    running: int = 0
    missed: int = 0
    unread: int = 0
    out_of_reach: int = 0
    unreached: tuple[str, ...] = ()
    is_complete: bool = True
    warnings: tuple[str, ...] = ()


def combined(parts: Iterable[Cancelled]) -> Cancelled:
    """Return the sum of several results."""
    every = list(parts)
    return Cancelled(
        count=sum(each.count for each in every),
        terminated=sum(each.terminated for each in every),
        running=sum(each.running for each in every),
        missed=sum(each.missed for each in every),
        unread=sum(each.unread for each in every),
        out_of_reach=sum(each.out_of_reach for each in every),
        unreached=tuple(sorted({broker for each in every for broker in each.unreached})),
        is_complete=all(each.is_complete for each in every),
        warnings=tuple(dict.fromkeys(warning for each in every for warning in each.warnings)),
    )


def shortfall(warning: str, out_of_reach: int = 0) -> Cancelled:
    """Return a result that says that tasks may run although they match."""
    return Cancelled(out_of_reach=out_of_reach, is_complete=False, warnings=(warning,))


def remark(warning: str) -> Cancelled:
    return Cancelled(warnings=(warning,))


def counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"
