"""A recording of real workers, and the scene that replays it.

The workers do what they did then, whatever the branch decides now. So a replay shows a verdict only
as far as the release takes the steps that it took in the recording.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import msgpack
import msgspec
from msgspec import Struct

from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from tests.support.days import Day
from tests.support.playing.defects import Defect
from tests.support.playing.scene import Message, Scene, Worker
from tests.support.playing.virtual_time import VirtualClock


class Entry(Struct, frozen=True, tag=True):
    at: float  # seconds since 1970


class Began(Entry, frozen=True):
    day: Day


class Heard(Entry, frozen=True):
    tasks: tuple[TaskEvent, ...]
    workers: tuple[WorkerEvent, ...]


class Started(Entry, frozen=True):
    instance: str
    pid: int
    workdir: str


class Killed(Entry, frozen=True):
    instance: str


class Polled(Entry, frozen=True):
    depths: Mapping[str, int] | None  # None if the broker did not answer


class Deployed(Entry, frozen=True):
    workdir: str
    defect: Defect | None
    waived: tuple[str, ...]
    state: str
    reason: str
    took_s: float


@dataclass(frozen=True, slots=True)
class Recording:
    """Its file has one MessagePack value for each entry, in any order."""

    began: Began
    entries: list[Entry]

    @classmethod
    def read(cls, path: Path) -> Recording:
        """Raises ``ValueError`` if the file is no recording. It may end within an entry."""
        kinds = list[Began | Heard | Started | Killed | Polled | Deployed]
        with path.open("rb") as file:
            try:
                entries = msgspec.convert(list(msgpack.Unpacker(file)), kinds)
            except (msgspec.ValidationError, ValueError) as error:
                raise ValueError(f"{path} is no recording: {error}") from error
        for each in entries:
            if isinstance(each, Began):
                return cls(each, sorted(entries, key=lambda entry: entry.at))
        raise ValueError(f"{path} has no day.")


class Replay(Scene):
    """The workers' answers follow from their events."""

    def __init__(self, recording: Recording, clock: VirtualClock) -> None:
        day = recording.began.day
        super().__init__(day.setup, (kind.name for kind in day.traffic.kinds), clock)
        self._entries = recording.entries
        self._depths: Mapping[str, int] = {}
        self._by_pid: dict[int | None, Worker] = {}
        self._killed: set[str] = set()

    def start(self) -> None:
        for entry in self._entries:
            if entry.at <= self.clock.wall():
                self._take(entry)
            else:
                self.clock.after(entry.at - self.clock.wall(), self._take, entry)

    def depth(self, queue: str) -> int:
        return self._depths.get(queue, 0)

    def end(self, pid: int) -> None:
        """Do nothing, because only the recording ends a worker."""

    def _take(self, entry: Entry) -> None:
        match entry:
            case Heard():
                for event in entry.tasks:
                    self._follow_task(event)
                for notice in entry.workers:
                    if (worker := self._by_pid.get(notice.pid)) and notice.online:
                        worker.up_at = worker.up_at or entry.at
                self.earlier = [each for each in self.earlier if each.active]
                self.listeners.deliver(self.address, *entry.tasks, *entry.workers)
            case Started():
                self._replace_worker(entry)
            case Killed():
                self._killed.add(entry.instance)
                self.workers[entry.instance].active.clear()
                for notify in self.on_failure:
                    notify(entry.instance)
            case Polled():
                self._depths = entry.depths or {}
                was_up = entry.depths is not None
                if self.broker.up != was_up:
                    self._set_broker(is_up=not self.broker.up)

    def _replace_worker(self, entry: Started) -> None:
        if old := self.workers.get(entry.instance):
            old.stopped_at = entry.at
            self.earlier.append(old)
        self.workers[entry.instance] = self._by_pid[entry.pid] = Worker(
            instance=entry.instance,
            pid=entry.pid,
            workdir=entry.workdir,
            started_at=entry.at,
            failures=int(entry.instance in self._killed),
        )
        self._killed.discard(entry.instance)

    def _follow_task(self, event: TaskEvent) -> None:
        if (worker := self._by_pid.get(event.pid)) is None:
            return
        uuid = event.uuid
        if event.kind is TaskEventKind.RECEIVED:
            held = worker.scheduled if event.has_eta else worker.reserved
            held[uuid] = Message(uuid, event.name, event.queue)
        elif event.kind is not TaskEventKind.STARTED:
            worker.active.pop(uuid, None)
        elif message := worker.reserved.pop(uuid, None) or worker.scheduled.pop(uuid, None):
            message.began_at = event.at
            worker.active[uuid] = message
            worker.begun[message.name] += 1
