"""Flower, ``celery events`` and celery-exporter, which count the events at a broker on loopback."""

from __future__ import annotations

import re
import socket
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple
from urllib.request import urlopen
from uuid import uuid4

import psutil
from celery import Celery

from benchmarks.day.network import reserved_port
from benchmarks.run import BenchmarkFailed, Run

#: The exporter is prometheus-exporter-celery on PyPI. Its redis-py is too old for Celery 5.7.
PACKAGES = ("flower==2.2.*", "prometheus-exporter-celery==0.11.*", "celery==5.6.*", "kombu==5.6.*")
#: The readers hold at most so many connections. Most are for the remote control of Flower.
CONNECTIONS = 30
#: The exporter asks all workers twice before it answers.
SCRAPE_TIMEOUT_S = 30.0
#: A scrape of the exporter fails for each of its connections that the broker has closed.
SCRAPES_MAX = 5
START_TIMEOUT_S = 120.0
_PROBE = "probe"


class Event(NamedTuple):
    task: str  # its name
    step: str  # such as "received" or "failed"


class Trouble(NamedTuple):
    """A reader has ended, lost its connection or failed to take an event."""

    at: float
    text: str


@dataclass(slots=True)
class Reading:
    counts: Counter[Event] = field(default_factory=Counter)
    troubles: list[Trouble] = field(default_factory=list)


@dataclass(frozen=True, slots=True, kw_only=True)
class Program:
    """How a reader starts, and how it tells what it has read."""

    name: str
    arguments: tuple[str, ...]  # of Python, with places for the broker's URL and for a port
    has_metrics: bool  # otherwise its log has a line for each event
    counts: str  # a pattern for the task, the step and, in metrics, the count
    troubles: str  # a pattern for a line of its log


PROGRAMS = (
    Program(
        name="Flower",
        arguments=(
            *("-m", "celery", "-b", "{url}", "flower", "--address=127.0.0.1", "--port={port}"),
            "--enable_events=false",  # Plain workers end if their user may not send events.
        ),
        has_metrics=True,
        counts=(
            r'^flower_events_total\{task="(?P<task>[^"]*)",type="task-(?P<step>\w+)"'
            r".* (?P<count>\S+)$"
        ),
        troubles=r"Failed to capture events.*|Exception in callback.*",
    ),
    Program(
        name="celery events",
        arguments=("-m", "celery", "-b", "{url}", "events", "--dump"),
        has_metrics=False,
        counts=r"^\S+ \[[^]]+\] task (?P<step>\w+): (?P<task>[^ (]*)",
        troubles=r"^-> Connection lost.*",
    ),
    Program(
        name="celery-exporter",
        arguments=(
            *("-c", "from src.cli import cli; cli()"),  # Its wheel has no command.
            *("--broker-url={url}", "--host=127.0.0.1", "--port={port}", "--retry-interval=1"),
            "--purge-offline-worker-metrics=0",
        ),
        has_metrics=True,
        counts=r'^celery_task_(?P<step>\w+)_total\{.*?\bname="(?P<task>[^"]*)".* (?P<count>\S+)$',
        troubles=r"celery-exporter exception.*",
    ),
)


@dataclass(slots=True, kw_only=True)
class _Reader:
    program: Program
    process: psutil.Popen
    reservation: socket.socket
    log: Path
    troubles: list[Trouble] = field(default_factory=list)
    read_bytes: int = 0
    has_ended: bool = False

    def look(self) -> None:
        """Note the troubles since the last look."""
        has_ended = self.process.poll() is not None
        with self.log.open("rb") as file:
            file.seek(self.read_bytes)
            lines, end, _ = file.read().rpartition(b"\n")
        self.read_bytes += len(lines + end)
        texts = re.findall(self.program.troubles, lines.decode(errors="replace"), re.MULTILINE)
        if has_ended and not self.has_ended:
            last_line = self.log.read_text(errors="replace").strip().rpartition("\n")[2]
            texts.append(f"ended: {last_line}")
        self.has_ended = has_ended
        self.troubles += (Trouble(time.time(), each[:200]) for each in texts)

    def counts(self) -> Counter[Event]:
        """Raises ``OSError`` if the program does not answer."""
        if self.program.has_metrics:
            url = f"http://127.0.0.1:{self.reservation.getsockname()[1]}/metrics"
            with urlopen(url, timeout=SCRAPE_TIMEOUT_S) as reply:
                text = reply.read().decode()
        else:
            text = self.log.read_text(errors="replace")
        counts = Counter[Event]()
        for found in re.finditer(self.program.counts, text, re.MULTILINE):
            count = found.groupdict().get("count", "1")
            counts[Event(found["task"], found["step"])] += int(float(count))
        return +counts

    def has_probe(self) -> bool:
        try:
            return Event(_PROBE, "received") in self.counts()
        except OSError:
            return False

    def read(self) -> Reading:
        self.look()
        for _ in range(SCRAPES_MAX):
            with suppress(OSError):
                return Reading(self.counts(), list(self.troubles))
        return Reading(troubles=[*self.troubles, Trouble(time.time(), "no answer")])


class Readers:
    """The readers end with their run. One that ends earlier stays down."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._readers: list[_Reader] = []

    def start(self, python: Path, url: str) -> None:
        """Return when all readers listen. Call this before a branch could record their probe.

        Args:
            python: An interpreter with ``PACKAGES``.
        """
        self._readers = [self._launch(each, python, url) for each in PROGRAMS]
        deaf = self._readers
        deadline = time.monotonic() + START_TIMEOUT_S
        with Celery(broker=url, set_as_current=False) as app, app.connection() as connection:
            dispatcher = app.events.Dispatcher(connection, hostname=f"{_PROBE}@{_PROBE}")
            while deaf := [each for each in deaf if not each.has_probe()]:
                if time.monotonic() > deadline:
                    raise BenchmarkFailed(f"A reader hears no event. See {deaf[0].log.name}.")
                dispatcher.send("task-received", uuid=str(uuid4()), name=_PROBE, args="", kwargs="")
                time.sleep(0.5)

    def look(self) -> None:
        """Note the new troubles, which get the time of this call."""
        for each in self._readers:
            each.look()

    def read(self) -> dict[str, Reading]:
        return {each.program.name: each.read() for each in self._readers}

    def _launch(self, program: Program, python: Path, url: str) -> _Reader:
        reservation = reserved_port()
        port = reservation.getsockname()[1]
        name = program.name.replace(" ", "-")
        arguments = (each.format(url=url, port=port) for each in program.arguments)
        return _Reader(
            program=program,
            process=self._run.spawn(name, python, "-u", *arguments),
            reservation=reservation,
            log=self._run.directory / f"{name}.log",
        )
