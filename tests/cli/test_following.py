"""Logs, events and rows as they come."""

import json
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager
from itertools import count

import pytest

from cyme.cli import following, kinds, reading
from cyme.cli.commands import logs as logs_command
from cyme.cli.commands.logs import Source
from cyme.cli.exits import Exit
from cyme.cli.session import CommandSession
from cyme.client.calls import Calls
from cyme.client.errors import ConnectionFailed, NotFound
from cyme.models.branches import BranchState
from cyme.models.figures.vitals import QueueVitals
from cyme.watching.logs import use_cases as logs
from tests.waiting import eventually

FIRST, SECOND = Source("shop", "w1"), Source("shop", "a-longer-name")


@pytest.fixture(autouse=True)
def shop(cli, url, branch, monkeypatch):
    monkeypatch.setattr(logs, "POLL_PERIOD_S", 0.02)
    cli("create app shop")
    for source in (FIRST, SECOND):
        cli("create", "instance", source.name, "-a", "shop")
        branch.logs.write(source.name, f"1 first of {source.name}", f"2 last of {source.name}")


@pytest.fixture
def interrupted_after(monkeypatch):
    """Return what has the user press Ctrl-C after so many lines of output that have the words."""

    def after(count, words=""):
        out = CommandSession.out

        def counted(self, text):
            nonlocal count
            out(self, text)
            count -= words in text
            if count <= 0:
                raise KeyboardInterrupt

        monkeypatch.setattr(CommandSession, "out", counted)

    return after


@pytest.fixture
def after_first_line(monkeypatch):
    """Return a function that plans an action for the moment after the first line of output."""
    actions, out = [], CommandSession.out

    def acting(self, text):
        out(self, text)
        while actions:
            actions.pop(0)()

    monkeypatch.setattr(CommandSession, "out", acting)
    return actions.append


def test_shows_the_log_of_one_instance_without_marks(cli):
    assert cli("logs w1").lines == ["1 first of w1", "2 last of w1"]
    assert cli("logs instance/w1 --tail 1").lines == ["2 last of w1"]
    assert cli("logs w1 --tail 0").out == ""


def test_marks_the_lines_of_several(cli):
    lines = cli("logs -a shop").lines
    assert sorted(lines) == [
        "a-longer-name | 1 first of a-longer-name", "a-longer-name | 2 last of a-longer-name",
        "w1            | 1 first of w1", "w1            | 2 last of w1",
    ]  # fmt: skip
    assert cli("logs --tail 1 --no-prefix").lines == [
        "2 last of a-longer-name", "2 last of w1",
    ]  # fmt: skip
    assert "There are no such instances." in cli("logs -l no=where").err
    assert "no instance" in cli("logs nope", code=Exit.NOT_FOUND).err


@pytest.mark.parametrize(
    "form",
    [
        "[2026-03-01 10:00:00,123: {0}/MainProcess] no ERROR or INFO",
        r"\x1b[1;31m[2026-03-01 10:00:00,123: {0}/MainProcess] text\x1b[0m",
        "2026-03-01T10:00:00Z shop.tasks {0} text",
        "{0}:shop:text",
        '{{"event": "no ERROR", "level": "{1}"}}',
        "at=2026-03-01T10:00:00Z level={1} msg=text",
    ],
)
def test_a_level_chooses_records_with_their_tracebacks(cli, branch, form):
    for level in ("INFO", "ERROR", "WARNING", "CRITICAL", *["DEBUG"] * 60):
        branch.logs.write("w1", form.format(level, level.lower()), f"  level=info, after {level}")
    lines = cli("logs w1 --level error").lines
    assert len(lines) == 4
    assert lines[1::2] == ["  level=info, after ERROR", "  level=info, after CRITICAL"]


@pytest.mark.parametrize(
    "shown",
    [
        ["2026-03-01 10:00:00 has no level"],
        ["Traceback (most recent call last):", "ImportError: has no level"],
    ],
)
def test_a_level_hides_no_crash_and_no_unknown_record(cli, branch, interrupted_after, shown):
    for source in (FIRST, SECOND):
        branch.logs.write(source.name, "INFO hidden", *shown)
    assert sorted(cli("logs --level error --no-prefix").lines) == sorted(2 * shown)
    interrupted_after(1, "has no level")
    assert cli("logs w1 -f --level error", code=Exit.INTERRUPTED).lines == shown


def test_a_log_without_levels_gets_a_warning(cli, branch):
    branch.logs.write("w1", *["text"] * 300)
    assert cli("logs w1 --level error").out.count("have no level") == 1


def test_a_log_that_reaches_the_limit_of_lines_warns(cli, monkeypatch):
    assert cli("logs w1").err == ""
    monkeypatch.setattr(logs_command, "TAIL_MAX", 2)
    assert "w1: Only the last 2 lines were read." in cli("logs w1").err


@pytest.mark.parametrize("search", ["--level error", "-q REFUSED", "-q /refus.d/"])
def test_a_search_covers_more_than_the_last_lines(cli, branch, search):
    found = [f"ERROR refused {number}" for number in range(3)]
    branch.logs.write("w1", *found, *["INFO fine"] * 12_700)
    assert cli(f"logs w1 {search}").lines == found
    assert cli(f"logs w1 {search} --tail 1").lines == [
        "-- cyme: 2 earlier lines left out --",
        found[2],
    ]


def test_some_logs_that_cannot_be_had_are_reported(cli, branch):
    branch.give_away("w1", "gone")
    ran = cli("logs -a shop", code=Exit.PARTLY)
    assert "1 of 2 logs could not be read." in ran.err
    assert len(ran.lines) == 2


@pytest.mark.processes
def test_ctrl_c_ends_it_while_a_branch_sends_nothing(branch, monkeypatch):
    asked, is_over = threading.Event(), threading.Event()
    in_time = branch.logs.begin

    def begin(*words, **options):
        asked.set()
        is_over.wait(60.0)
        return in_time(*words, **options)

    monkeypatch.setattr(branch.logs, "begin", begin)
    with subprocess.Popen([sys.executable, "-m", "cyme.cli", "logs"]) as process:
        eventually(asked.is_set)
        process.send_signal(signal.SIGINT)
        try:
            assert process.wait(30.0) == Exit.INTERRUPTED
        finally:
            is_over.set()


def test_follows_until_ctrl_c(cli, branch, interrupted_after, after_first_line):
    interrupted_after(4)
    after_first_line(lambda: branch.logs.write("w1", "3 new", "4 newer", "5 newest"))
    ran = cli("logs w1 -f --tail 1", code=Exit.INTERRUPTED)
    assert ran.lines == ["2 last of w1", "3 new", "4 newer", "5 newest"]
    assert ran.err == ""


def test_goes_on_after_a_break_with_all_that_was_logged_meanwhile(cli, monkeypatch):
    asked = []
    away = ConnectionFailed("it is away")
    answers = [away, ["line 1", away], away, away, ["line 2", NotFound("it was deleted")]]

    def opened(_calls, _path, *, query, **_):
        asked.append((query["lines"], query["since"]))
        return answers.pop(0)

    @contextmanager
    def stream(answer):
        def lines():
            yield answer[0]
            raise answer[1]

        if answer is away:
            raise away
        yield lines()

    monkeypatch.setattr(Calls, "open", opened)
    monkeypatch.setattr("cyme.client.instances.LogStream", stream)
    monkeypatch.setattr(logs_command, "_RECONNECT_PAUSE_S", 0.05)
    assert cli("logs w1 -f --tail 1").lines == ["line 1", "line 2"]
    assert asked[:2] == [(1, None)] * 2
    ages_s = [age_s for _, age_s in asked[2:]]
    assert ages_s[0] >= 0.05
    assert ages_s[2] >= ages_s[1] + 0.1 >= ages_s[0] + 0.1, "since the last line, not the last try"


def test_a_log_that_does_not_come_is_reported_once(cli, branch, monkeypatch):
    monkeypatch.setattr(logs_command, "_RECONNECT_PAUSE_S", 0.02)
    branch.members.change("branch2", state=BranchState.FAILED)
    branch.give_away("w1")
    warned = []

    def warn(_session, text):
        warned.append(text)
        branch.logs.write(SECOND.name, "3 goes on")

    def out(_session, text):
        if "goes on" in text:
            raise KeyboardInterrupt

    monkeypatch.setattr(CommandSession, "warn", warn)
    monkeypatch.setattr(CommandSession, "out", out)
    cli("logs", "-f", "w1", SECOND.name, code=Exit.INTERRUPTED)
    assert len(warned) == 1
    assert warned[0].startswith("w1: This request needs branch 'branch2', which has failed")
    assert warned[0].endswith("Trying again.")


def test_follows_instances_that_come_later(
    cli, branch, interrupted_after, monkeypatch, after_first_line
):
    monkeypatch.setattr(logs_command, "_NEW_SOURCES_POLL_S", 0.05)
    monkeypatch.setattr(logs_command, "_TICK_S", 0.05)

    def create():
        branch.client.simulate_put("/shop/instances/w3/")
        branch.logs.write("w3", "1 here I am")

    interrupted_after(3)
    after_first_line(create)
    ran = cli("logs -a shop -f --tail 1", code=Exit.INTERRUPTED)
    assert ran.lines[-1].endswith(" | 1 here I am")


def test_too_many_logs_are_not_followed(cli, branch, interrupted_after, monkeypatch):
    monkeypatch.setattr(logs_command, "FOLLOWED_MAX", 1)
    assert "too many to follow" in cli("logs -a shop -f", code=Exit.USAGE).err
    monkeypatch.setattr(logs_command, "FOLLOWED_MAX", 2)
    monkeypatch.setattr(logs_command, "_NEW_SOURCES_POLL_S", 0.05)
    monkeypatch.setattr(logs_command, "_TICK_S", 0.05)
    warned = []

    def warn(_session, text):
        warned.append(text)
        branch.logs.write("w1", "3 goes on")

    monkeypatch.setattr(CommandSession, "warn", warn)
    expect = logs_command.LogPrinter.expect

    def expected(printer, sources):
        expect(printer, sources)
        branch.client.simulate_put("/shop/instances/w3/")  # one more than can be followed

    monkeypatch.setattr(logs_command.LogPrinter, "expect", expected)
    interrupted_after(1, "goes on")
    cli("logs -a shop -f --tail 1", code=Exit.INTERRUPTED)
    (printed,) = warned
    assert printed.startswith("3 logs are too many to follow; choose at most 2 by -a,")
    assert printed.endswith("Instances that are created later are not followed.")


def test_lists_what_happened(cli):
    lines = cli("events --limit 2").lines
    assert lines[0].split() == ["AT", "KIND", "SUBJECT", "REASON"]
    assert [line.split()[2] for line in lines[1:]] == ["instance.created"] * 2
    printed = json.loads(cli("events -i w1 -o json").out)["items"]
    assert [each["instance"] for each in printed] == ["w1"]
    assert cli("events -k 'app.*' -o name").out.startswith("event/")


@pytest.mark.parametrize("words", [["events", "-w"], ["get", "events", "-w"]])
def test_follows_what_happens(words, cli, branch, interrupted_after, after_first_line):
    interrupted_after(4)
    after_first_line(lambda: branch.client.simulate_put("/blog/"))
    ran = cli(*words, "-o", "json", code=Exit.INTERRUPTED)
    assert [json.loads(line)["kind"] for line in ran.lines][-1] == "app.created"
    assert "Traceback" not in ran.err


@contextmanager
def again_and_again(action):
    """Do something until the end: whoever watches may begin at any time."""
    is_over = threading.Event()

    def run():
        for number in count():
            action(number)
            if is_over.wait(0.05):
                return

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def test_watches_rows_that_change(cli, branch, interrupted_after, monkeypatch):
    monkeypatch.setattr("cyme.api.streaming.rows.ROWS_S", 0.02)

    def come_and_go(number):
        write = branch.client.simulate_delete if number % 2 else branch.client.simulate_put
        write("/shop/instances/w9/")
        write("/blog/instances/w10/")

    interrupted_after(2, "gone")
    with again_and_again(come_and_go):
        ran = cli("get instances -a shop -w -o json", code=Exit.INTERRUPTED)
    rows = [json.loads(line) for line in ran.lines]
    assert {"w1", "a-longer-name"} <= {row["name"] for row in rows[:3]}
    assert {row["name"] for row in rows[3:]} == {"w9"}
    assert {row["state"] for row in rows[3:]} == {"pending", "gone"}
    assert rows[-1]["state"] == "gone"


def test_depths_are_watched_and_a_branch_that_is_away_is_asked_again(
    cli, branch, interrupted_after, monkeypatch
):
    monkeypatch.setattr(following, "ROWS_POLL_S", 0.05)
    branch.client.simulate_put("/shop/queues/orders/")
    looks = count()
    rows_of = reading.rows_of

    def looked(*words):
        number = next(looks)
        if number in {1, 2}:
            raise ConnectionFailed("Nobody answers.")
        vitals = QueueVitals(
            app="shop", name="orders", broker="amqp://h//", depth=number // 4, oldest_s=number,
            age_s=number * 3.0,
        )  # fmt: skip
        branch.queue_monitor.queue_vitals = (vitals,)
        branch.clock.advance(60.0)
        return rows_of(*words)

    monkeypatch.setattr(following, "rows_of", looked)
    interrupted_after(2)
    ran = cli("get queues -w -o json", code=Exit.INTERRUPTED)
    assert [json.loads(line)["depth"] for line in ran.lines] == [0, 1]
    assert ran.err == "Nobody answers. Trying again.\n"


def test_a_moment_that_is_rounded_differently_is_no_change():
    seen, now = (
        following.by_name(kinds.BRANCHES, [{"id": "b1", "since": f"2026-01-01T00:00:00.{digits}Z"}])
        for digits in ("870926", "870927")
    )
    assert not list(following.differences(kinds.BRANCHES, seen, now))
