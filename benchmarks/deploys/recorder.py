"""Records the events of real workers, their starts and the depths of their queues."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path
from threading import Event
from typing import Any

import msgspec
import psutil
import redis

from cyme.base.text.arguments import ArgumentMask
from cyme.brokers.events.conversion import Senders
from cyme.brokers.events.decoding import ENVELOPE, Decoder
from cyme.models.task_events import TaskEvent, WorkerEvent
from cyme.watching.values.event_gate import EventGate
from tests.support.days import Setup
from tests.support.playing.replay import Entry, Heard, Polled, Started
from tests.support.playing.scene import workdir_of

POLL_S = 1.0
SILENCE_S = 3.0


class Recorder:
    """Without a path, it keeps nothing."""

    def __init__(self, path: Path | None) -> None:
        self.path = path
        self._pids: set[int | None] = {None}
        if path:
            path.write_bytes(b"")

    def write(self, entry: Entry) -> None:
        if self.path:
            with self.path.open("ab", buffering=0) as file:
                file.write(msgspec.msgpack.encode(entry))

    def listen(self, url: str, ended: Event) -> None:
        while not ended.wait(0.1):
            with suppress(redis.RedisError), _client(url) as client, client.pubsub() as channel:
                channel.psubscribe("*celeryev*")
                while not ended.is_set():
                    if heard := channel.get_message(ignore_subscribe_messages=True, timeout=POLL_S):
                        self._hear(heard["data"])

    def poll(self, url: str, setup: Setup, ended: Event) -> None:
        suffixes = ["", *(f"\x06\x16{each}" for each in range(1, setup.priorities))]
        with _client(url) as client:
            while not ended.wait(POLL_S):
                depths = None
                with suppress(redis.RedisError):
                    depths = {
                        name: sum(client.llen(name + each) for each in suffixes)
                        for name in setup.queue_names
                    }
                self.write(Polled(time.time(), depths))

    def _hear(self, data: bytes) -> None:
        now = time.time()
        senders = Senders(lambda _worker: False, lambda _worker, _app: None)
        decoded = Decoder(now, senders, lambda _count: None).events_in(data, ENVELOPE)
        events = EventGate(lambda _node: ArgumentMask()).passed(decoded)
        notices = tuple(each for each in events if isinstance(each, WorkerEvent))
        for each in notices:
            if each.pid not in self._pids:
                self._pids.add(each.pid)
                with suppress(psutil.Error):
                    self._note_start(each.node, psutil.Process(each.pid))
        self.write(Heard(now, tuple(it for it in events if isinstance(it, TaskEvent)), notices))

    def _note_start(self, node: str, process: psutil.Process) -> None:
        workdir = workdir_of(int(process.cwd().rpartition("-")[2]))
        # The time of the boot, from which psutil counts, is rounded to a second.
        age_s = time.clock_gettime(time.CLOCK_BOOTTIME) - (
            process.create_time() - psutil.boot_time()
        )
        self.write(Started(time.time() - age_s, node.partition("@")[0], process.pid, workdir))


def _client(url: str) -> Any:
    return redis.Redis.from_url(url, socket_timeout=SILENCE_S, protocol=2, retry=None)
