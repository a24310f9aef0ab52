"""Prepares the result backend, so that failed chords end well when their tasks run again.

Cyme never sends a callback. It restores the state in which a chord waits for the failed tasks, and
Celery sends the callback when they have succeeded. So it is sent once, as for any other chord.

* Redis counts the members that have ended, with their results. The failed ones are taken out.
* A database has a task that polls the results. The caller sends the kept message of that task.
* The stored failures are forgotten, because Celery and its clients take them for final.

Nothing is changed unless every chord passes its check. A second run changes nothing more.
"""

# ruff: noqa: PLC0415 - Celery may be missing

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import Any

#: The counts of a chord are changed only if no member ends meanwhile. This is tried so often.
ATTEMPTS_MAX = 20
CHORD_RETRY_PAUSE_S = 0.1

_FAILED = ("FAILURE", "REVOKED")
_EXPIRED = "the results of its tasks have expired or were deleted"


class _Hopeless(Exception):
    """The callback of a chord could not run."""


class _NotNow(_Hopeless):
    """The callback of a chord could not run, but that may change."""


class _Ending(Exception):
    """A worker has counted the last member of a chord, and is about to give the chord up."""


def reopen(app: Any, chords: list[Any], again: list[str], *, is_dry_run: bool) -> dict[str, Any]:
    """Return the ``ChordRefusal`` of the first chord that cannot end well, or nothing.

    Args:
        chords: Each as ``cyme.models.tasks.KeptChord``.
        again: The ids of the tasks that will run again, and of those that will follow them.
    """
    from celery.backends.redis import RedisBackend

    backend = app.backend
    ids = frozenset(again)
    is_counted = isinstance(backend, RedisBackend)
    chord: Any = {}
    try:
        for chord in chords:
            _check_callback(backend, chord)
            if is_counted:
                _check_nested(app, chord, ids)
                _recount(backend, chord, ids, is_dry_run=True)
            else:
                _check_polled(backend, chord, ids)
        for chord in chords if is_counted and not is_dry_run else ():
            _recount(backend, chord, ids, is_dry_run=False)
    except _Hopeless as exc:
        return {"group": chord["group"], "why": str(exc), "may_pass": isinstance(exc, _NotNow)}
    for uuid in () if is_dry_run else again:
        if _state(backend, uuid) in _FAILED:
            backend.forget(uuid)
    return {}


def _state(backend: Any, uuid: str) -> str:
    return str(backend.get_task_meta(uuid, cache=False)["status"])


def _is_over(backend: Any, chord: Any) -> bool:
    """Return whether Celery has given a chord up, which it records as its callback's failure."""
    return any(_state(backend, each) in _FAILED for each in chord["callback"])


def _check_callback(backend: Any, chord: Any) -> None:
    revokes = hasattr(backend, "_handle_group_chord_error")
    if chord["is_group"] and revokes and _is_over(backend, chord):
        raise _Hopeless("its callback is a group, whose tasks Celery revoked when the chord failed")


def _check_stored(backend: Any, members: Iterable[str], again: Collection[str]) -> None:
    for uuid in members:
        state = "" if uuid in again else _state(backend, uuid)
        if state in _FAILED:
            raise _still_failed(uuid)
        if state == "PENDING":
            raise _Hopeless(f"the result of its task {uuid} has expired or was deleted")


def _still_failed(uuid: str) -> _NotNow:
    return _NotNow(f"its task {uuid} has failed too, and is running again or cannot be sent")


def _check_polled(backend: Any, chord: Any, again: Collection[str]) -> None:
    from celery.backends.base import Backend

    if getattr(backend.apply_chord, "__func__", None) is not Backend.apply_chord:
        raise _Hopeless(f"the result backend {type(backend).__name__} cannot reopen a chord")
    if not (chord["members"] or chord["is_polled"]):
        raise _Hopeless("the message of its task celery.chord_unlock was not kept")
    if not chord["members"] and _is_over(backend, chord):
        raise _NotNow("its task celery.chord_unlock is just ending")
    _check_stored(backend, chord["members"] or chord["succeeded"], again)


def _check_nested(app: Any, chord: Any, again: Collection[str]) -> None:
    """Check the stored results, which Celery reads on Redis only if a member is a group."""

    def ids_in(result: Any) -> Iterator[str]:
        for each in result.results:
            yield from ids_in(each) if hasattr(each, "results") else [each.id]

    header = app.GroupResult.restore(chord["group"], app=app)
    if header is not None and _is_over(app.backend, chord):
        _check_stored(app.backend, ids_in(header), again)


def _recount(backend: Any, chord: Any, again: Collection[str], *, is_dry_run: bool) -> None:
    from redis import WatchError

    for _ in range(ATTEMPTS_MAX):
        with backend.client.pipeline() as pipe, suppress(WatchError, _Ending):
            _Counts(backend, chord, pipe).take_out(again)
            if not is_dry_run:
                pipe.execute()
            return
        time.sleep(CHORD_RETRY_PAUSE_S)
    raise _NotNow("its other tasks are just ending")


class _Counts:
    """The keys in which Celery counts a chord on Redis, and one transaction on them."""

    def __init__(self, backend: Any, chord: Any, pipe: Any) -> None:
        self._backend = backend
        self._chord = chord
        self._pipe = pipe
        options = backend.app.conf.result_backend_transport_options or {}
        self._is_ordered = options.get("result_chord_ordered", True)
        self._keys = [backend.get_key_for_group(chord["group"], f".{end}") for end in "jtsdc"]
        # Celery has the last two since version 5.7.
        self._results, self._added, self._size, self._counted, self._claim = self._keys

    def take_out(self, again: Collection[str]) -> None:
        """Check the chord, and queue the commands that make it wait for some tasks again."""
        backend = self._backend
        pipe = self._pipe
        pipe.watch(*self._keys)
        parts = [(raw, score, *backend.decode(raw)[1:3]) for raw, score in self._read()]
        ended = {uuid for _, _, uuid, _ in parts}
        size = self._checked_size(len(parts), ended, again)
        succeeded = {uuid for _, _, uuid, state in parts if state not in _FAILED}
        counted = pipe.smembers(self._counted)
        pipe.multi()
        for raw, score, uuid, state in parts:
            if uuid in again or state in _FAILED:
                self._remove(raw)
            if uuid not in again and uuid not in succeeded:
                self._add(self._retried(uuid), score)
        for each in counted:
            if (each if isinstance(each, str) else each.decode()).rpartition(":")[0] in again:
                pipe.srem(self._counted, each)
        pipe.delete(self._claim)
        pipe.set(self._size, size)
        lifetime_s = getattr(backend, "chord_expires", backend.expires)
        for key in self._keys if lifetime_s else ():
            pipe.expire(key, lifetime_s)

    def _checked_size(self, count: int, ended: set[str], again: Collection[str]) -> int:
        """Return the size of the chord, without the members that its tasks have added."""
        pipe = self._pipe
        is_over = _is_over(self._backend, self._chord)
        size = pipe.get(self._size)
        added = int(pipe.get(self._added) or 0)
        if not ended.issuperset(self._chord["succeeded"]):
            raise _Hopeless(_EXPIRED)
        if size is None:  # Celery 5.7 deletes it when all members have ended and one has failed
            if not is_over or ended.isdisjoint(again):
                raise _Hopeless(_EXPIRED)
            return count - added
        if count == int(size) + added and (not is_over or pipe.exists(self._claim)):
            raise _Ending
        return int(size)

    def _retried(self, uuid: str) -> Any:
        """Return the entry of a member that a retry has run after the chord counted its failure."""
        meta = self._backend.get_task_meta(uuid, cache=False)
        if meta["status"] != "SUCCESS":
            raise _still_failed(uuid)
        return self._backend.encode([1, uuid, "SUCCESS", meta["result"]])

    def _read(self) -> Any:
        if self._is_ordered:
            return self._pipe.zrange(self._results, 0, -1, withscores=True)
        return [(raw, 0) for raw in self._pipe.lrange(self._results, 0, -1)]

    def _remove(self, raw: Any) -> None:
        if self._is_ordered:
            self._pipe.zrem(self._results, raw)
        else:
            self._pipe.lrem(self._results, 1, raw)

    def _add(self, raw: Any, score: float) -> None:
        if self._is_ordered:
            self._pipe.zadd(self._results, {raw: score})
        else:
            self._pipe.rpush(self._results, raw)
