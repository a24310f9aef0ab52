"""Reads from the tasks' own ledger what a release has really done."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import msgspec

from benchmarks.verdicts.edits import Edit, Harm

OLD = "v1"
NEW = "v2"
SLOWDOWN_MIN = 4


class Row(msgspec.Struct, frozen=True):
    at: float
    release: str
    step: str  # a task that has succeeded, or the class of an error
    number: int  # of the order
    slowdown: float = 1.0
    kept_bytes: int = 0


def read(path: Path) -> list[Row]:
    return msgspec.json.Decoder(Row).decode_lines(path.read_bytes())


def affected_runs(kind: Edit | Harm, rows: Sequence[Row], until: float) -> int:
    """Count the runs of the new code that show a harm. For a good release, count its orders."""
    receipts = Counter(each.number for each in rows if each.step == "receipt")
    new = [each for each in rows if each.release == NEW and each.at <= until]
    orders = [each for each in new if each.step == "order"]
    match kind:
        case Harm.NO_FOLLOW_UP | Harm.REROUTE:
            return sum(receipts[each.number] == 0 for each in orders)
        case Harm.DOUBLE_FOLLOW_UP:
            return sum(receipts[each.number] > 1 for each in orders)
        case Harm.SLOW:
            return sum(each.slowdown >= SLOWDOWN_MIN for each in orders)
        case Harm.LEAK:
            return sum(each.kept_bytes > 0 for each in orders)
        case Harm.SIGNATURE:
            return sum(each.step == "TypeError" for each in new)
    return len(orders)
