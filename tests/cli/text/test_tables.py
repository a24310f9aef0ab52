import pytest

from cyme.cli.text.paint import Paint
from cyme.cli.text.tables import Column, Table

COLUMNS = (
    Column("NAME", lambda row: row["name"], flexible=True),
    Column("N", lambda row: row["n"], right=True),
    Column("REASON", lambda row: row["reason"], flexible=True),
)
ROWS = [
    {"name": "short", "n": "1", "reason": "it answers"},
    {"name": "a-much-longer-name", "n": "1000", "reason": "a long reason that goes on and on"},
]


def table_lines(columns, rows, **options):
    return Table(columns, **options).lines(rows)


def test_columns_are_as_wide_as_what_is_in_them():
    assert list(table_lines(COLUMNS, ROWS)) == [
        "NAME                   N  REASON",
        "short                  1  it answers",
        "a-much-longer-name  1000  a long reason that goes on and on",
    ]


@pytest.mark.parametrize(
    ("texts", "options", "is_shown"),
    [
        (("", "0"), {"width": 200}, False),
        (("", "0"), {}, True),
        (("", ""), {"width": 200, "headers": False}, True),
        (("", ""), {"width": 200, "room": {}}, True),
        (("7", "7"), {"width": 200}, True),
        (("7", "7"), {"width": 45}, False),
        (("7", "8"), {"width": 45}, True),
    ],
)
def test_an_optional_column_is_left_out_where_it_says_nothing(texts, options, is_shown):
    columns = [COLUMNS[0], COLUMNS[1]._replace(optional=True), COLUMNS[2]]
    rows = [{**row, "n": text} for row, text in zip(ROWS, texts, strict=True)]
    *_, short, _ = table_lines(columns, rows, **options)
    assert (short.split()[1] != "it") == is_shown


def test_an_optional_column_gives_way_to_a_main_text():
    name, number, reason = COLUMNS
    columns = [name, number._replace(optional=True), reason._replace(main=True)]
    assert list(table_lines(columns, ROWS, width=55))[2] == (
        "a-much-longer-name  a long reason that goes on and on"
    )


def test_an_error_moves_below_its_row_only_where_room_is_lacking():
    columns = [*COLUMNS[:-1], COLUMNS[-1]._replace(below=True)]
    rows = [{**ROWS[0], "reason": ""}, ROWS[1]]
    assert list(table_lines(columns, rows, width=44)) == [
        "NAME                   N",
        "short                  1",
        "a-much-longer-name  1000",
        "    a long reason that goes on and on",
    ]
    for width in (80, None):
        assert list(table_lines(columns, rows, width=width)) == list(table_lines(COLUMNS, rows))


@pytest.mark.parametrize("width", [80, 50, 40, 30, 24, 20])
def test_fits_into_the_terminal(width):
    lines = list(table_lines(COLUMNS, ROWS, width=width))
    assert all(len(line) <= width for line in lines)
    assert [line[:5] for line in lines[1:]] == ["short", "a-muc"]


def test_a_reason_goes_on_in_the_next_line():
    columns = [*COLUMNS[:-1], COLUMNS[-1]._replace(folds=True)]
    assert list(table_lines(columns, ROWS, width=44)) == [
        "NAME                 N  REASON",
        "short                1  it answers",
        "a-much-longer-n…  1000  a long reason that",
        "                        goes on and on",
    ]
    assert list(table_lines(columns, ROWS)) == list(table_lines(COLUMNS, ROWS))
    assert all(len(line) <= 20 for line in table_lines(columns, ROWS, width=20))


def test_columns_that_show_nothing_give_way_where_it_is_narrow():
    rows = [{**row, "n": ""} for row in ROWS]

    def titles(**settings):
        return next(iter(table_lines(COLUMNS, rows, **settings))).split()

    assert titles(width=80) == ["NAME", "N", "REASON"]
    assert titles(width=50) == ["NAME", "REASON"]
    assert len(titles(width=50, room={})) == 3, "rows that follow may say something"


@pytest.mark.parametrize(
    ("width", "titles"),
    [(60, "NAME BRANCH N AGE STATE REASON"), (56, "NAME BRANCH N STATE REASON"),
     (54, "NAME BRANCH STATE REASON"), (48, "NAME STATE REASON")],
)  # fmt: skip
def test_names_states_and_reasons_have_room_before_anything_else(width, titles):
    name, number, reason = COLUMNS
    columns = [
        name, Column("BRANCH", lambda _row: "branch1"), number,
        Column("AGE", lambda _row: "12d", right=True),
        Column("STATE", lambda _row: "unresponsive", paint=lambda _text: Paint.BAD), reason,
    ]  # fmt: skip
    lines = list(table_lines(columns, ROWS, width=width))
    assert lines[0].split() == titles.split()
    assert all("unresponsive" in line for line in lines[1:])


def test_shows_nothing_with_a_dash_and_can_leave_the_titles_out():
    rows = [{"name": "x", "n": "", "reason": ""}]
    assert list(table_lines(COLUMNS, rows, headers=False)) == ["x  -  -"]


def test_colours_only_cells_and_only_where_there_are_colours():
    columns = [Column("S", lambda row: row["n"], paint=lambda _text: Paint.GOOD)]
    rows = [{"n": "ok"}]
    assert list(table_lines(columns, rows, headers=False, colour=True)) == ["\x1b[32mok\x1b[0m"]
    assert list(table_lines(columns, rows, headers=False)) == ["ok"]
