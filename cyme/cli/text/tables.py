"""Plain tables whose columns fit their content and, if there is one, the terminal.

If the terminal is too narrow, empty columns are dropped first, and then long texts are truncated. A
reason wraps instead, because it is the point of its table. If texts would become unreadable, more
columns are dropped: numbers first, and names, states and reasons last. Before all that, an error
moves to a line of its own below its row, because most rows have none.

On a terminal, an optional column is left out if it is empty. It also makes room for the others if
all rows have the same text in it, or if a main text would be cut short. A piped table keeps it,
because scripts count its columns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Generic, NamedTuple, TypeVar

from cyme.cli.text.clean import columns_of, cut, folded, one_line, padded
from cyme.cli.text.figures import NOTHING
from cyme.cli.text.paint import Paint, painted

#: An object of any kind, for code that treats all fields alike.
Row = Mapping[str, Any]
R = TypeVar("R")

_GAP = "  "
_INDENT = "    "
_EMPTY = frozenset({NOTHING, "0"})
#: The smallest readable widths of a row's name, a wrapped text, and any other text. If the table is
#: still too wide, columns shrink further.
_NAME_MIN = 16
_FOLDED_MIN = 20
_TEXT_MIN = 8
_KEPT_MIN = 6
#: Optional columns give way until each main text has this width.
_MAIN_WIDTH = 40
#: Numbers give way until it has this one. Two such texts fit beside an id in 80 columns.
_MAIN_MIN = 13


class Column(NamedTuple, Generic[R]):
    title: str  # its heading
    value: Callable[[R], str]  # the cell's text for a row
    wide: bool = False  # whether only a wide table shows it
    flexible: bool = False  # whether a narrow terminal may truncate it
    right: bool = False  # whether it is right-aligned, for numbers
    paint: Callable[[str], Paint | None] | None = None  # the colour of a cell by its text
    folds: bool = False  # whether it wraps instead of being truncated; last column only
    optional: bool = False  # whether it is left out where it says nothing
    main: bool = False  # whether it matters more than the optional columns
    below: bool = False  # whether it moves below its row if room is lacking; last column only
    watch_title: str = ""  # its heading under a watch, if the usual one is a term of hosting


class Table(Generic[R]):
    """Formats rows. Later rows use the same columns.

    Args:
        width: The terminal's width. With None, nothing is truncated.
        room: Initial column widths by title. It also means that more rows will follow,
            so columns that are empty in the first rows are kept.
    """

    def __init__(
        self,
        columns: Sequence[Column[R]],
        *,
        headers: bool = True,
        width: int | None = None,
        colour: bool = False,
        room: Mapping[str, int] | None = None,
    ) -> None:
        self._columns = columns
        self._headers = headers
        self._width = width
        self._colour = colour
        self._grows = room is not None
        self._widths = [
            max(len(column.title) if headers else 0, (room or {}).get(column.title, 0))
            for column in columns
        ]
        self._is_begun = False
        self._below: Column[R] | None = None

    def lines(self, rows: Sequence[R]) -> Iterator[str]:
        cells = [[one_line(each.value(row)) or NOTHING for each in self._columns] for row in rows]
        self._widths = [
            max([width, *(columns_of(row[index]) for row in cells)])
            for index, width in enumerate(self._widths)
        ]
        if not self._is_begun and self._width is not None:
            cells = self._move_below(cells, self._width)
            cells = self._keep(self._informative(cells, self._width), cells)
            cells = self._keep(self._with_room_for_main(self._width), cells)
            if _taken(self._widths) > self._width:
                cells = self._keep(self._most_useful(cells, self._width), cells)
        widths = self._narrowed()
        if self._headers and not self._is_begun:
            titles = self._line([column.title for column in self._columns], widths)
            yield painted(cut(titles, self._width or len(titles)), Paint.BOLD, colour=self._colour)
        self._is_begun = True
        for source, row in zip(rows, cells, strict=True):
            others: list[str] = []
            if self._columns[-1].folds and widths[-1] >= _KEPT_MIN:
                row[-1], *others = folded(row[-1], widths[-1])
            yield self._line(row, widths, colour=self._colour)
            yield from (self._line([""] * (len(row) - 1) + [more], widths) for more in others)
            if self._below and self._width and (text := one_line(self._below.value(source))):
                yield cut(_INDENT + text, self._width)

    def _move_below(self, cells: list[list[str]], width: int) -> list[list[str]]:
        """Take the last column out of the rows if it belongs below them; return the other cells."""
        lacks_room = self._grows or _taken(self._widths) > width
        if not (self._columns[-1].below and lacks_room):
            return cells
        self._below = self._columns[-1]
        return self._keep(range(len(self._columns) - 1), cells)

    def _keep(self, kept: Sequence[int], cells: Sequence[Sequence[str]]) -> list[list[str]]:
        """Drop all other columns, and return the remaining cells."""
        self._columns = [self._columns[i] for i in kept]
        self._widths = [self._widths[i] for i in kept]
        return [[row[i] for i in kept] for row in cells]

    def _informative(self, cells: Sequence[Sequence[str]], width: int) -> list[int]:
        """Return the indexes of all columns except the optional ones that say nothing."""
        is_fixed = self._grows or not self._headers or not cells
        lacks_room = _taken(self._widths) > width
        kept = []
        for index, column in enumerate(self._columns):
            texts = {row[index] for row in cells}
            is_repeated = len(texts) == 1 and len(cells) > 1
            says_nothing = texts <= _EMPTY or (is_repeated and lacks_room)
            if is_fixed or not (column.optional and says_nothing):
                kept.append(index)
        return kept

    def _with_room_for_main(self, width: int) -> list[int]:
        """Return the indexes of all columns except the optional ones that crowd a main text."""
        columns = self._columns
        kept = list(range(len(columns)))
        if not self._headers or not any(column.main for column in columns):
            return kept
        wanted = [
            min(own, _MAIN_WIDTH) if column.main else own
            for column, own in zip(columns, self._widths, strict=True)
        ]
        spare = [i for i in kept if columns[i].optional]
        while spare and _taken([wanted[i] for i in kept]) > width:
            kept.remove(spare.pop())
        return kept

    def _most_useful(self, cells: Sequence[Sequence[str]], width: int) -> list[int]:
        """Return the indexes of the most useful columns that fit at a readable width."""
        columns = self._columns
        may_grow = self._grows or not cells
        kept = [0] + [
            i for i in range(1, len(columns)) if may_grow or any(row[i] != NOTHING for row in cells)
        ]
        spare = [i for i in kept[1:] if not columns[i].paint]
        if spare and spare[-1] == kept[-1] and columns[kept[-1]].flexible:
            spare.pop()
        spare.sort(key=lambda i: (columns[i].right, i))
        least = self._legible()
        while spare and _taken([least[i] for i in kept]) > width:
            kept.remove(spare.pop())
        return kept

    def _narrowed(self) -> list[int]:
        """Return the column widths, after narrowing the widest until the table fits."""
        widths = list(self._widths)
        over = 0 if self._width is None else _taken(widths) - self._width
        columns = list(enumerate(self._columns))
        for least in (
            self._legible(),
            [_KEPT_MIN if column.flexible else widths[i] for i, column in columns],
            [1 if i and not column.right else widths[i] for i, column in columns],
        ):
            while over > 0 and (able := [i for i, _ in columns if widths[i] > least[i]]):
                widths[max(able, key=widths.__getitem__)] -= 1
                over -= 1
        return widths

    def _legible(self) -> list[int]:
        """Return the smallest readable width of each column."""
        least = []
        for index, (column, width) in enumerate(zip(self._columns, self._widths, strict=True)):
            needed = _FOLDED_MIN if column.folds else _TEXT_MIN if index else _NAME_MIN
            if column.main:
                needed = _MAIN_MIN
            least.append(min(width, max(needed, len(column.title))) if column.flexible else width)
        return least

    def _line(self, cells: Sequence[str], widths: Sequence[int], *, colour: bool = False) -> str:
        parts = []
        for cell, column, width in zip(cells, self._columns, widths, strict=True):
            text = padded(cut(cell, width), width, right=column.right)
            bare = text.rstrip()
            paint = column.paint(cell) if column.paint and colour else None
            parts.append(painted(bare, paint, colour=colour) + text[len(bare) :])
        return _GAP.join(parts).rstrip()


def _taken(widths: Sequence[int]) -> int:
    """Return how many columns of a terminal a line takes."""
    return sum(widths) + len(_GAP) * (len(widths) - 1)
