"""``cyme logs``: the logs of workers on any branch, merged into one stream.

Past lines are sorted by the timestamp at the start of each line. A line without a timestamp stays
with the previous line. Followed lines are printed in the order of arrival.
"""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from multiprocessing.pool import ThreadPool
from queue import Empty, Full, Queue
from typing import NamedTuple, TypedDict

import click

from cyme.cli import kinds
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.moments import When, since
from cyme.cli.options import FOLLOW, INSTANCE, LEVEL, command, on_branch, option, selector
from cyme.cli.reading import rows_of
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.session import AWAY, CommandSession
from cyme.cli.text.clean import log_line, one_line
from cyme.cli.text.paint import hue
from cyme.client.errors import ClientError, NotFound
from cyme.client.instances import Instance

#: The most logs that are requested concurrently, and the most that are followed.
_AT_A_TIME = 8
FOLLOWED_MAX = 100
#: Readers block when this many lines wait to be printed.
_LINES_WAITING_MAX = 10_000
_NEW_SOURCES_POLL_S = 5.0
_TICK_S = 0.5
_RECONNECT_PAUSE_S = 1.0
_RECONNECT_PAUSE_S_MAX = 15.0
#: Warn after this many failures, so that a brief disconnection goes unreported.
_FAILURES_BEFORE_WARNING = 2

#: A timestamp at the start of Celery's lines, or as the first value of a JSON or logfmt line.
_MOMENT = re.compile(
    r"\W{0,3}(?:[\w@.-]{1,20}\"?\s?[:=]\s?\"?)?(\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d[,.]?\d*)"
)

TAIL_MAX = 10_000
_TAIL_OF_ONE = 100
_TAIL_OF_MANY = 20


class Source(NamedTuple):
    """An instance whose log is read."""

    app: str
    name: str


class Search(TypedDict):
    """What the branches search their logs for."""

    text: str | None
    level: str | None


@command(
    "logs",
    "Show the logs of the workers of the named instances, of an app, of a branch, or of the "
    "cluster. With several instances, each line starts with the name of its instance. Instances "
    "that are created later are followed too.",
    """
    cyme logs w1                                its last hundred lines
    cyme logs w1 -f                             and those to come, until Ctrl-C
    cyme logs -a shop --since 10m               of all its instances, in order of time
    cyme logs --level error --since 1h          only errors, with their tracebacks
    cyme logs -q 'order 4711' --since 1d        only the lines with that text
    cyme logs --branch branch2 -f --tail 0
    """,
)
@click.argument("names", nargs=-1, metavar="[INSTANCE]...", type=INSTANCE)
@FOLLOW
@option(
    "--tail N",
    "Show this many of the last lines.  [default: 100; of several instances 20; with --since, "
    f"--search or --level {TAIL_MAX}]",
    type=click.IntRange(0, TAIL_MAX),
)
@since("lines")
@option("-q, --search TEXT", "Show only lines with this text, or this /pattern/.", name="text")
@option("--level LEVEL", "Show only this level and higher ones, such as error.", type=LEVEL)
@on_branch("Show only instances on this branch.")
@selector("Show only instances with this label.")
@option("--no-prefix", "Do not prefix lines with their instance.")
def logs(
    session: CommandSession,
    names: Sequence[str],
    follow: bool,
    tail: int | None,
    since: When,
    text: str | None,
    level: str | None,
    branch: str | None,
    labels: Mapping[str, str],
    no_prefix: bool,
) -> None:
    row_filter = RowFilter(names=names, branch=branch, labels=labels)

    def sources() -> list[Source]:
        rows = rows_of(session, kinds.INSTANCES, row_filter)
        return [Source(row.app, row.name) for row in rows]

    log_sources = sources()
    is_one = len(names) == 1
    if tail is None:
        is_search = since is not None or text or level
        tail = TAIL_MAX if is_search else _TAIL_OF_ONE if is_one else _TAIL_OF_MANY
    printer = LogPrinter(session, with_names=not is_one and not no_prefix)
    search = Search(text=text, level=level)
    if follow:
        session.given.warn_of_unread()
        followed = Followed(session, printer, tail, search)
        followed.add(log_sources, since)
        try:
            _follow(followed, poll=None if names else sources)
        finally:
            followed.stop()
    elif log_sources:
        _show(session, printer, log_sources, tail, since, search)
    else:
        session.info("There are no such instances.")


class LogPrinter:
    """Prints lines. With ``with_names``, each starts with its instance's name in its own colour."""

    def __init__(self, session: CommandSession, *, with_names: bool) -> None:
        self._session = session
        self._with_names = with_names
        self._names: list[str] = []

    def expect(self, sources: Sequence[Source]) -> None:
        """Register instances, so that the prefix is wide enough for their names."""
        self._names += [source.name for source in sources if source.name not in self._names]

    def line(self, source: Source, text: str) -> None:
        text = log_line(text.rstrip("\r"))
        prefix = ""
        if self._with_names:
            name = f"{one_line(source.name):{max(map(len, self._names))}} |"
            prefix = hue(self._names.index(source.name), name, colour=self._session.colour) + " "
        self._session.out(prefix + text)


def _show(
    session: CommandSession,
    printer: LogPrinter,
    sources: Sequence[Source],
    tail: int,
    since: When,
    search: Search,
) -> None:
    """Print past lines, and report the logs that could not be read."""
    printer.expect(sources)

    def read(source: Source) -> list[str] | ClientError:
        try:
            text = _instance(session, source).log(tail, since=since, **search)
        except ClientError as exc:
            if len(sources) == 1:
                raise
            return exc
        return text.removesuffix("\n").split("\n") if text else []

    # Unlike an executor, ThreadPool lets Ctrl-C end the program while a request hangs.
    with ThreadPool(_AT_A_TIME) as pool:
        logs = list(zip(sources, pool.map(read, sources), strict=True))
    for source, line in in_order([(s, each) for s, each in logs if isinstance(each, list)]):
        printer.line(source, line)
    for source, each in logs:
        # A search says itself how many lines it has left out.
        if isinstance(each, list) and len(each) >= TAIL_MAX and not any(search.values()):
            session.warn(f"{source.name}: Only the last {TAIL_MAX} lines were read.")
    failed = [(source, each) for source, each in logs if isinstance(each, ClientError)]
    for source, error in failed:
        session.warn(f"{source.name}: {error.detail}")
    if failed:
        code = Exit.PARTLY if len(failed) < len(logs) else Exit.FAILED
        raise CommandFailed(f"{len(failed)} of {len(logs)} logs could not be read.", code)


def in_order(logs: Sequence[tuple[Source, Sequence[str]]]) -> list[tuple[Source, str]]:
    """Return the lines of several logs in chronological order."""
    entries: list[tuple[str, Source, str]] = []
    for source, lines in logs:
        moment = ""
        for line in lines:
            if match := _MOMENT.match(line):
                moment = match[1].replace("T", " ").replace(".", ",")
            entries.append((moment, source, line))
    entries.sort(key=lambda entry: entry[0])
    return [(source, line) for _, source, line in entries]


def _follow(followed: Followed, *, poll: Callable[[], Sequence[Source]] | None) -> None:
    """Print new lines until Ctrl-C, or until no instance is left.

    ``poll`` returns the current instances. It is None if the set of instances is fixed.
    """
    polled_at = time.monotonic()
    while followed.sources or poll is not None:
        followed.print_next()
        if poll is not None and time.monotonic() - polled_at > _NEW_SOURCES_POLL_S:
            polled_at = time.monotonic()
            try:
                followed.add(poll())
            except CommandFailed as exc:
                followed.session.warn(
                    f"{exc.detail} Instances that are created later are not followed."
                )
                poll = None
            except AWAY:
                pass  # the log readers report it


class Followed:
    """Followed logs. One thread reads each log, and queues actions for the main thread."""

    def __init__(
        self, session: CommandSession, printer: LogPrinter, tail: int, search: Search
    ) -> None:
        self.session = session
        self.sources: set[Source] = set()
        self._printer = printer
        self._tail = tail
        self._search = search
        self._actions: Queue[Callable[[], object]] = Queue(_LINES_WAITING_MAX)
        self._is_over = threading.Event()

    def add(self, found: Sequence[Source], since: When = None) -> None:
        fresh = [source for source in found if source not in self.sources]
        count = len(self.sources) + len(fresh)
        if count > FOLLOWED_MAX:
            raise CommandFailed(
                f"{count} logs are too many to follow; choose at most {FOLLOWED_MAX} by -a, "
                "--branch or --selector.",
                Exit.USAGE,
            )
        self._printer.expect(fresh)
        self.sources.update(fresh)
        for source in fresh:
            threading.Thread(target=self._read, args=(source, since), daemon=True).start()

    def print_next(self) -> None:
        """Print the next line, or wait a moment for one."""
        with suppress(Empty):
            self._actions.get(timeout=_TICK_S)()
        if self._actions.empty():
            self.session.flush()

    def stop(self) -> None:
        self._is_over.set()

    def _put(self, action: Callable[..., object], *arguments: object) -> None:
        while not self._is_over.is_set():
            with suppress(Full):  # the terminal is slow
                self._actions.put(partial(action, *arguments), timeout=_TICK_S)
                return

    def _read(self, source: Source, since: When) -> None:
        """Follow a log until its instance is deleted, and reconnect after a disconnection."""
        lines = self._tail
        heard_at: float | None = None
        failures = 0
        pause_s = _RECONNECT_PAUSE_S
        while not self._is_over.is_set():
            if heard_at is not None:
                # Request the missed lines by age, because the clocks may differ.
                lines = TAIL_MAX
                since = time.monotonic() - heard_at
            try:
                instance = _instance(self.session, source)
                with instance.follow_log(lines, since=since, **self._search) as stream:
                    failures = 0
                    heard_at = time.monotonic()
                    for line in stream:
                        pause_s = _RECONNECT_PAUSE_S
                        self._put(self._printer.line, source, line)
                        heard_at = time.monotonic()
            except AWAY as exc:
                failures += 1
                if failures == _FAILURES_BEFORE_WARNING:
                    trouble = f"{source.name}: {exc.detail} Trying again."
                    self._put(self.session.warn, trouble)
            except ClientError as exc:
                if not isinstance(exc, NotFound):
                    self._put(self.session.warn, f"{source.name}: {exc.detail}")
                break
            self._is_over.wait(pause_s)
            pause_s = min(pause_s * 2, _RECONNECT_PAUSE_S_MAX)
        self._put(self.sources.discard, source)


def _instance(session: CommandSession, source: Source) -> Instance:
    return session.client.apps.of(source.app).instances.of(source.name)
