"""Releases the messages that dead workers of this branch had taken from SQS.

``cyme.inside.worker.sqs.visibility`` writes the journals, and has the argument why this is safe.

Laws:

* A worker is dead only if the lock of its journal is free, or the machine has booted since. That
  also shows a death while the branch was away, of an earlier worker, or of a deleted instance.
* A message whose timeout has ended is left alone, because another worker may have it.
* A message appears only when the open polls of dead workers have ended, or one would take it.
* A task that ran at ``DEATHS_MAX`` deaths, on any branches, waits for its visibility timeout.
* A journal stays until SQS has answered for all its messages.
"""

from __future__ import annotations

import fcntl
import json
import logging
import os
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from math import ceil
from pathlib import Path
from typing import Final
from urllib.parse import quote

from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.threads import in_thread
from cyme.brokers.control.channels import open_plain
from cyme.brokers.keys import Access, channel_name
from cyme.brokers.relay import Relay
from cyme.errors import DeadlineExceeded
from cyme.models.records import Broker
from cyme.worker_protocol.commands import RETURNED_EVENT
from cyme.worker_protocol.handles import Handle, Journal, boot_id, line_of, lock_of
from cyme.worker_protocol.local_channel import DEATHS, EVENTS, HANDLES
from cyme.worker_protocol.sessions.returns import DEATHS_MAX, ENDED, REBOOTED

logger = logging.getLogger(__name__)

#: Seconds between two rounds: while any worker has a journal, and otherwise.
RETURN_ROUND_PERIOD_S: Final = 1.0
IDLE_PERIOD_S: Final = 5.0

#: One call to the application's interpreter releases this many messages, within this many seconds.
HANDLES_MAX: Final = 100
RELEASE_MESSAGES_TIMEOUT_S: Final = 20.0
#: The timeout for the deaths that other branches have seen, in seconds.
DEATHS_TIMEOUT_S: Final = 2.0
#: SQS may answer a poll this many seconds after its end.
POLL_END_MARGIN_S: Final = 0.5
#: A journal is tried again after this many seconds.
RETRY_S: Final = 3.0

#: As ``Lookup.brokers_in_use``.
BrokersInUse = Callable[[], tuple[Mapping[Access, Broker], object]]


class MessageReturns(PeriodicTask):
    """Looks for the journals of dead workers in the local channels of this branch."""

    def __init__(self, directory: Path, relay: Relay, brokers: BrokersInUse) -> None:
        super().__init__(
            self.poll,
            period_s=lambda: self._pause_s,
            what="returning the tasks of dead workers",
        )
        self._directory = directory
        self._relay = relay
        self._brokers = brokers
        self._pause_s = RETURN_ROUND_PERIOD_S
        #: When the polls of dead workers end, by the folder of their journals and by queue.
        self._polls: dict[tuple[Path, str], float] = {}

    def poll(self) -> None:
        paths, dead = in_thread(self._journals)
        self._polls = {key: until for key, until in self._polls.items() if until > time.time()}
        for path, journal in dead.items():
            for queue, until in journal.polls.items():
                key = path.parent, queue
                self._polls[key] = max(until + POLL_END_MARGIN_S, self._polls.get(key, 0.0))
        is_done = True
        if dead:
            brokers = {channel_name(each): each for each in self._brokers()[0].values()}
            done = for_all(
                dead,
                lambda path: self._return(path, dead[path], brokers.get(path.parent.parent.name)),
                timeout_s=10 * RELEASE_MESSAGES_TIMEOUT_S,
            )
            is_done = all(map(done.get, dead))
        self._pause_s = (
            RETRY_S if not is_done else RETURN_ROUND_PERIOD_S if paths else IDLE_PERIOD_S
        )

    def _journals(self) -> tuple[list[Path], dict[Path, Journal]]:
        """Return all journals, and those of dead workers."""
        paths = list(self._directory.glob(f"*/{HANDLES}/[!.]*"))
        dead = {}
        for path in filter(_has_ended, paths):
            with suppress(OSError):
                dead[path] = _journal_in(path)
        return paths, dead

    def _return(self, path: Path, journal: Journal, broker: Broker | None) -> bool:
        """Release the messages of a journal, and return whether it is done with."""
        try:
            if hidden := _still_hidden(journal.handles):
                if broker is None:  # its application is not loaded yet, or its app is gone
                    return False
                deaths = self._deaths(path, broker, hidden)
                for start in range(0, len(hidden), HANDLES_MAX):
                    some = _still_hidden(hidden[start : start + HANDLES_MAX])
                    self._release(path, broker, journal, some, deaths)
            in_thread(lambda: _remove(path))
        except OSError as exc:
            logger.debug("cannot use the journal %s: %s", path, exc)
            return False
        return True

    def _deaths(self, path: Path, broker: Broker, handles: Sequence[Handle]) -> Counter[str]:
        """Record this death for the running tasks, and count the deaths of all branches."""
        own = {f"{_key(each)}.{path.name}" for each in handles if each.runs}
        for name in own:
            in_thread(partial(_touch, path.parent.parent / DEATHS / name))
        names_by_branch = for_all(
            self._relay.branches(broker),
            lambda branch: self._relay.names(broker, branch, DEATHS),
            timeout_s=DEATHS_TIMEOUT_S,
        )
        return Counter(name.partition(".")[0] for name in own.union(*names_by_branch.values()))

    def _release(
        self,
        path: Path,
        broker: Broker,
        journal: Journal,
        handles: Sequence[Handle],
        deaths: Counter[str],
    ) -> None:
        delayed = {it.receipt for it in handles if it.runs and deaths[_key(it)] >= DEATHS_MAX}
        at = time.time()  # before another worker can receive them
        delays = {
            queue: ceil(until - at)
            for (of, queue), until in self._polls.items()
            if of == path.parent
        }
        asked = [
            (each.queue, each.url, each.receipt, max(0, delays.get(each.queue, 0)))
            for each in handles
            if each.receipt not in delayed
        ]
        answers = self._relay.at_broker(
            broker, "release", asked, timeout_s=RELEASE_MESSAGES_TIMEOUT_S
        )
        refusals = {receipt: why for (_, _, receipt, _), why in zip(asked, answers, strict=False)}
        done = [each for each in handles if each.receipt in delayed or each.receipt in refusals]
        events = [
            {
                "type": RETURNED_EVENT,
                "timestamp": at,
                "uuid": each.uuid,
                "name": each.name,
                "queue": each.queue,
                "hostname": journal.hostname,
                "reason": ENDED if journal.boot_id == boot_id() else REBOOTED,
                "deaths": deaths[_key(each)],
                "is_delayed": each.receipt in delayed,
            }
            for each in done
            if each.uuid and not refusals.get(each.receipt)
        ]
        in_thread(lambda: _record(path, done, events))
        for why in sorted(set(filter(None, refusals.values()))):
            logger.warning("SQS does not release a message of %s: %s", journal.hostname, why)
        if len(done) < len(handles):
            raise DeadlineExceeded("SQS has not answered for all messages.")


def _journal_in(path: Path) -> Journal:
    with open_plain(path, "rb") as file:
        return Journal.from_bytes(file.read())


def _touch(path: Path) -> None:
    open_plain(path, "wb").close()


def _has_ended(journal: Path) -> bool:
    """Return whether the worker of a journal and its pool have ended. A lost lock is no proof."""
    with suppress(OSError):
        if not lock_of(journal).exists():
            return _journal_in(journal).boot_id != boot_id()
        with open_plain(lock_of(journal), "r+b") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def _still_hidden(handles: Iterable[Handle]) -> list[Handle]:
    now = time.time()
    return [each for each in handles if each.until > now]


def _key(handle: Handle) -> str:
    """Return the id of a message as the first part of a file name."""
    return quote(handle.message_id, safe="").replace(".", "%2E")


def _record(journal: Path, done: Sequence[Handle], events: Sequence[object]) -> None:
    """Drop messages from a journal, and write their events as a worker would."""
    with journal.open("ab") as file:
        file.write(b"".join(line_of(number=each.number) for each in done))
    if events:
        name = f"{time.time_ns()}.{os.getpid()}.returned"
        folder = journal.parent.parent / EVENTS
        (folder / f".{name}").write_text(json.dumps(events), encoding="utf-8")
        (folder / f".{name}").rename(folder / name)


def _remove(journal: Path) -> None:
    for path in (journal, *journal.parent.glob(f".{journal.name}.*")):
        with suppress(FileNotFoundError):
            path.unlink()
