"""Opens, renews and closes sessions at one Redis, for workers and for branches.

A method raises the errors of redis-py. After one, the caller may call it again.

An access rule can change while a worker holds messages. So the methods that record or settle one
message repeat a refused script with the commands that Kombu uses, on Kombu's keys alone.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime
from typing import Any, NamedTuple

from cyme.worker_protocol.sessions import scripts
from cyme.worker_protocol.sessions.identity import Session
from cyme.worker_protocol.sessions.refusals import is_lasting
from cyme.worker_protocol.sessions.returns import (
    DEATHS_MAX,
    RETURNED,
    SILENT,
    Return,
    return_of,
)

#: The sorted set of the sessions of limits (``cyme.worker_protocol.limits.redis``).
_LIMIT_SESSIONS = "cyme.limit.sessions"

_INBOX = re.compile(r"\.cyme\.[0-9a-f]+-\d+\.inboxes\.")

#: In a record, this stands between the message and its queue.
_ROUTE = b', "", '

#: One script returns at most this many messages, so that Redis stays responsive.
_PAGE = 50
#: One step of a scan looks at about this many members.
_SCAN_COUNT = 5000

#: A task that returns goes to the end of its queue if it is not due for this many seconds.
_FAR_COUNTDOWN_S = 3600

#: A worker extends its records this many times within a visibility timeout. The period stays
#: between these two, in seconds.
_EXTENSIONS = 6
_EXTENSION_PERIOD_MIN_S = 60.0
_EXTENSION_PERIOD_MAX_S = 3600.0

#: Redis has this long to notify a client of a change, in seconds.
NOTIFICATION_TIMEOUT_S = 1.0
NO_NOTIFICATIONS = "CLIENT TRACKING answers OK, but no notification arrives"

#: A longer time between two surveys may have been an outage of Redis, in milliseconds.
GAP_MS = 30_000
#: After a possible outage, living workers have this long to renew their marks, in milliseconds.
GRACE_MS = 20_000


class Keys(NamedTuple):
    """The first keys of each script; ``scripts`` describes them."""

    records: str
    times: str
    marks: str
    taken: str
    closed: str
    turn: str
    inboxes: str

    @property
    def popping(self) -> str:
        """Names a worker that uses ``BRPOP`` because of a plain worker."""
        return f"{self.marks}.popping"

    def inbox(self, key: str) -> str:
        """Return the list into which a wait moves a message of the list with this key."""
        return f"{self.inboxes}.{key}"


class Survey(NamedTuple):
    """The overdue marks at one moment.

    Attributes:
        now_ms: That moment, by Redis's clock.
        left_s: The seconds until each session expires; 0 or less if it has.
    """

    now_ms: int
    left_s: dict[Session, float]


class Observer:
    """Knows whether an expired mark is proof, which it is not right after an outage of Redis."""

    def __init__(self) -> None:
        self._since_ms = self._last_ms = 0

    def silent(self, survey: Survey) -> list[Session]:
        """Return the sessions that count as dead. The caller passes each survey that it makes."""
        if not 0 <= survey.now_ms - self._last_ms < GAP_MS:  # also if that clock has jumped
            self._since_ms = survey.now_ms
        self._last_ms = survey.now_ms
        if survey.now_ms - self._since_ms < GRACE_MS:
            return []
        return [session for session, left_s in survey.left_s.items() if left_s <= 0]


class SessionStore:
    """The sessions beside the unacknowledged messages of a Kombu channel.

    Args:
        pool: The connections to use, as a pool of redis-py.

    Attributes:
        extension_period_s: How often a worker must extend its records.
        refusal: The last lasting refusal that a worker has met in this store's sessions.
    """

    refusal: Exception | None = None

    def __init__(self, channel: Any, pool: Any) -> None:
        from redis import Redis, ResponseError  # noqa: PLC0415 - other brokers need no redis-py

        # Kombu's own client adds the prefix to some commands only.
        self._client: Any = Redis(connection_pool=pool)
        self._channel = channel
        self._response_error = ResponseError
        self._prefix = getattr(channel, "global_keyprefix", "") or ""
        self._records = self._prefix + channel.unacked_key
        self._times = self._prefix + channel.unacked_index_key
        # An access rule that names Kombu's keys by a pattern covers these too.
        self._marks = f"{self._records}.cyme"
        self._scripts: dict[str, Any] = {}
        period_s = float(channel.visibility_timeout) / _EXTENSIONS
        self.extension_period_s = min(
            max(period_s, _EXTENSION_PERIOD_MIN_S), _EXTENSION_PERIOD_MAX_S
        )

    def keys_of(self, session_id: str) -> Keys:
        taken = f"{self._marks}.{session_id}"
        own = (f"{taken}.{name}" for name in ("closed", "turn", "inboxes"))
        return Keys(self._records, self._times, self._marks, taken, *own)

    def record_time(self) -> int:
        """Return the time for a record, from which Kombu counts the visibility timeout.

        It is later than the next extension, and than the return of a dead worker's messages. So
        even the shortest visibility timeout of any worker waits for those.
        """
        return int(time.time() + self.extension_period_s + scripts.MARK_S + GAP_MS / 1000)

    def check(self) -> None:
        """Raise ``ResponseError`` if Redis refuses something that a session needs."""
        self._run(scripts.CHECK, "check")

    @property
    def checked_key(self) -> str:
        """A key that ``check`` changes, so that a client can test its notifications."""
        return self.keys_of("check").turn

    def popping_worker(self) -> str:
        """Return a worker that uses ``BRPOP`` because of a plain worker; empty if none does."""
        return str(self._client.get(self.keys_of("").popping) or b"", errors="replace")

    # Marks

    def renew(self, session: Session) -> tuple[bool, Survey]:
        """Open a session or keep it alive. Return whether nobody has closed it, and a survey."""
        is_closed, *found = self._run(scripts.SURVEY, session.id, session.mark)
        return not is_closed, _survey_of(*found)

    def survey(self) -> Survey:
        return _survey_of(*self._run(scripts.SURVEY, "")[1:])

    def sessions(self, text: str) -> set[Session]:
        """Return the sessions whose marks contain a text."""
        pattern = "".join(f"\\{each}" for each in text)
        return set(_parsed(self._client.zscan_iter(self._marks, f"*{pattern}*", _SCAN_COUNT)))

    def earlier_sessions(self, session: Session) -> list[Session]:
        """Return the other sessions of a session's process, which an earlier run of it has left."""
        worker = session.worker
        found: set[Session] = set()
        with suppress(self._response_error):  # they expire, if Redis refuses the scan
            found = self.sessions(" ".join(map(str, worker[1:])))
        return [each for each in found if each.worker.key == worker.key and each != session]

    def renewal(self, sessions: Iterable[Session], tags: Sequence[str]) -> list[list[object]]:
        """Return the commands of ``renew`` and of ``extend``, for a caller without redis-py."""

        def command(script: str, session_id: str, *arguments: object) -> list[object]:
            return ["EVAL", script, len(Keys._fields), *self.keys_of(session_id), *arguments]

        marks = [command(scripts.SURVEY, each.id, each.mark) for each in sessions]
        pages = _pages(tags, scripts.ARGUMENTS_MAX)
        return marks + [command(scripts.EXTEND, "", self.record_time(), *page) for page in pages]

    # Records

    def record(self, tag: str, key: str, queue: str, message: str) -> None:
        """Record a message that was taken from the list with this key."""
        with self._noting_refusal():
            self._record(scripts.RECORD, tag, key, queue, message)
            return
        self._record_plainly(tag, queue, message)

    def record_again(self, tag: str, key: str, queue: str, message: str) -> bool:
        """Write a record that Redis has lost; return False if the session is closed."""
        with self._noting_refusal():
            return bool(self._record(scripts.RECORD_AGAIN, tag, key, queue, message))
        self._record_plainly(tag, queue, message)
        return True

    def record_all_again(self, records: Iterable[tuple[str, str, str, str]]) -> None:
        """Call ``record_again`` with each of many arguments, in few round trips."""
        with self._noting_refusal(), self._client.pipeline(transaction=False) as pipeline:
            for record in records:
                self._record(scripts.RECORD_AGAIN, *record, client=pipeline)
                if len(pipeline) >= _PAGE:
                    pipeline.execute()
            pipeline.execute()

    def unrecorded(self, session_id: str, tags: Sequence[str]) -> Iterator[tuple[str, bool]]:
        """Yield the tags without a record, each with whether its message looks moved."""
        with self._noting_refusal():
            for page in _pages(tags, scripts.ARGUMENTS_MAX):
                for tag, looks_moved in self._run(scripts.UNRECORDED, session_id, *page):
                    yield tag.decode(), bool(looks_moved)

    def tags_of(self, session: Session) -> list[str]:
        return [each.decode() for each in self._client.hkeys(self.keys_of(session.id).taken)]

    def extend(self, tags: Sequence[str]) -> None:
        for page in _pages(tags, scripts.ARGUMENTS_MAX):
            self._run(scripts.EXTEND, "", self.record_time(), *page)

    def start(self, tag: str) -> bool:
        """Note that the task of a message starts; return False if its session is closed."""
        return bool(self._run(scripts.START, session_of(tag), tag))

    def settle(self, tag: str, *, requeue: bool) -> None:
        """Forget a message, or put it at the end of its queue as Kombu does."""
        if requeue:
            self._return_one(tag, "LPUSH")
            return
        with self._noting_refusal():
            self._run(scripts.ACKNOWLEDGE, session_of(tag), tag)
            return
        self._client.pipeline().zrem(self._times, tag).hdel(self._records, tag).execute()

    def put_back(self, tag: str) -> None:
        """Put a message back at the front of its queue."""
        self._return_one(tag, "RPUSH")

    def put_back_unclaimed(self, key: str, inbox: str, message: str) -> None:
        """Return a message that a wait has moved into an inbox, and whose claim Redis refuses."""
        self._client.rpush(key, message)
        with suppress(self._response_error):  # then the session's end returns a second copy
            self._client.delete(inbox)

    # After a refusal

    @contextmanager
    def _noting_refusal(self) -> Iterator[None]:
        """Go on after the block if Redis refuses one of its commands for good."""
        try:
            yield
        except self._response_error as exc:
            if not is_lasting(exc):
                raise
            self.refusal = exc

    def _record_plainly(self, tag: str, queue: str, message: str) -> None:
        with self._client.pipeline() as pipeline:
            pipeline.zadd(self._times, {tag: self.record_time()})
            pipeline.hset(self._records, tag, f'[{message}, "", {json.dumps(queue)}]')
            pipeline.execute()

    def _return_one(self, tag: str, push: str) -> None:
        def return_plainly(pipeline: Any) -> None:
            record = pipeline.hget(self._records, tag)
            pipeline.multi()
            pipeline.zrem(self._times, tag).hdel(self._records, tag)
            if record:
                way, text = _way_back(record, False, push, None)
                pipeline.execute_command(way, self._list_of(record), text)

        with self._noting_refusal():
            self._return(session_of(tag), [tag], push)
            return
        self._client.transaction(return_plainly, self._records)

    # The end of a session

    def close_own(self, session: Session, running: Collection[str]) -> None:
        """Close a session of the calling worker, and return all its messages but some tags."""
        self._run(scripts.CLOSE, session.id)
        self.return_all(session, running)
        self._run(scripts.REMOVE, session.id, session.mark)

    def close_dead(self, session: Session, reason: str) -> int:
        """Close a dead worker's session, and free its permits; return how many tasks went back.

        A silent worker that has renewed its mark meanwhile keeps its session.
        """
        if not self._run(scripts.CLOSE, session.id, *([session.mark] if reason == SILENT else [])):
            return 0
        with suppress(self._response_error):  # this user may not use limits, so it has no permits
            keys = [self._prefix + _LIMIT_SESSIONS]
            self._script(scripts.END_PERMITS)(keys, [session.worker.key])
        count = self.return_all(session, (), Return(session.worker.node, reason, time.time()))
        self._run(scripts.REMOVE, session.id, session.mark)
        return count

    def return_all(
        self, session: Session, kept: Collection[str], death: Return | None = None
    ) -> int:
        """Return all messages but some tags of a session that takes no more; return their count."""
        count = self._empty_inboxes(self.keys_of(session.id))
        for find_tags in (self.tags_of, self._unlisted_tags_of):
            tags = {each for each in find_tags(session) if each not in kept}
            # The newest goes first, so the oldest ends up at the very front.
            ordered = sorted(tags, key=lambda tag: -int(tag.rpartition(":")[2]))
            for page in _pages(ordered, _PAGE):
                count += self._return(session.id, page, "RPUSH", death)
        return count

    def _unlisted_tags_of(self, session: Session) -> list[str]:
        """Find a session's tags in Kombu's keys, because Redis may have evicted the session's."""
        found = self._client.zscan_iter(self._times, f"{session.id}:*", _SCAN_COUNT)
        return [tag.decode() for tag, _ in found]

    def _empty_inboxes(self, keys: Keys) -> int:
        count = 0
        for page in _pages([each.decode() for each in self._client.smembers(keys.inboxes)], _PAGE):
            pairs = [each for key in page for each in (key, keys.inbox(key))]
            count += self._script(scripts.EMPTY_INBOXES)([*keys, *pairs])
        return count

    def _return(
        self, session_id: str, tags: Sequence[str], push: str, death: Return | None = None
    ) -> int:
        count = 0
        keys = self.keys_of(session_id)
        while tags:
            lists = []
            arguments = []
            replies = self._run(scripts.READ, session_id, *tags)
            for tag, (entry, record) in zip(tags, replies):  # noqa: B905 - Python 3.8
                state, _, key = entry.partition(b" ")
                # Without a record, the script only forgets the tag, and any key will do.
                lists.append(key or (self._list_of(record) if record else keys.taken))
                arguments += [tag, *_way_back(record, state == b"started", push, death)]
            count += self._script(scripts.RETURN)([*keys, *lists], arguments)
            tags = tags[len(replies) :]
        return count

    def _list_of(self, record: bytes) -> str:
        text, _, queue = record[1:-1].rpartition(_ROUTE)
        try:
            priority = self._channel._get_message_priority(json.loads(text))  # noqa: SLF001 - no API
        except (ValueError, RecursionError):
            priority = 0
        return list_key(self._channel, json.loads(queue), priority)

    def _record(
        self, script: str, tag: str, key: str, queue: str, message: str, *, client: Any = None
    ) -> Any:
        arguments = (tag, self.record_time(), key, json.dumps(queue), message)
        return self._script(script)(self.keys_of(session_of(tag)), arguments, client)

    def _run(self, script: str, session_id: str, *arguments: object) -> Any:
        return self._script(script)(self.keys_of(session_id), arguments)

    def _script(self, script: str) -> Any:
        if script not in self._scripts:
            self._scripts[script] = self._client.register_script(script)
        return self._scripts[script]


def session_of(tag: str) -> str:
    """Return the id of the session that a delivery tag names."""
    return tag.rpartition(":")[0]


def is_inbox(key: str) -> bool:
    """Return whether a key is the inbox of any session, under any prefix."""
    return _INBOX.search(key) is not None


def list_key(channel: Any, queue: str, priority: int) -> str:
    """Return the key of the list that has a queue's messages of a priority."""
    return f"{channel.global_keyprefix or ''}{channel._q_for_pri(queue, priority)}"  # noqa: SLF001 - no API


def _pages(items: Sequence[str], size: int) -> Iterator[Sequence[str]]:
    return (items[first : first + size] for first in range(0, len(items), size))


def _parsed(marks: Iterable[tuple[bytes, Any]]) -> dict[Session, float]:
    """Return the expiry of each mark that Cyme has written."""
    expiries_ms = {}
    for mark, expiry_ms in marks:
        with suppress(ValueError):
            expiries_ms[Session.parse(mark)] = float(expiry_ms)
    return expiries_ms


def _survey_of(now_ms: int, pairs: Sequence[bytes]) -> Survey:
    expiries_ms = _parsed(zip(pairs[::2], pairs[1::2]))  # noqa: B905 - Python 3.8
    return Survey(now_ms, {each: (at - now_ms) / 1000 for each, at in expiries_ms.items()})


def _way_back(
    record: bytes, has_started: bool, push: str, death: Return | None
) -> tuple[object, str | bytes]:
    """Return how the script ``RETURN`` treats a message, and the text that it writes."""
    try:
        message, *route = json.loads(record)
        message["headers"]["redelivered"] = True
        message["properties"]["delivery_info"]["redelivered"] = True
    except (KeyError, TypeError, ValueError, RecursionError):  # the next worker refuses it
        return push, record[1:].rpartition(_ROUTE)[0]
    if death is not None:
        before = return_of(message["properties"])
        deaths = (before.deaths if before else 0) + has_started
        message["properties"][RETURNED] = death._replace(deaths=deaths)
        if has_started and deaths >= DEATHS_MAX:
            return time.time(), json.dumps([message, *route])
    return "LPUSH" if _is_far(message["headers"].get("eta")) else push, json.dumps(message)


def _is_far(eta: Any) -> bool:
    try:
        return datetime.fromisoformat(eta).timestamp() > time.time() + _FAR_COUNTDOWN_S
    except (TypeError, ValueError, OverflowError):
        return False
