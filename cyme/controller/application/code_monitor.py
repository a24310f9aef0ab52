"""Notices that the code of an application has stopped loading, or loads again.

A running worker has its code in memory, so broken files on the disk show only when it needs a
successor. The monitor loads an application when its files have changed and come to rest, and
retries one that failed. The answers of code that changed in place are put to use when a worker
starts, not here: running workers still have the earlier code.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from gevent.pool import Pool
from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.threads import in_thread
from cyme.base.runtime.timers import timer_s
from cyme.controller.application.known import KnownApplications
from cyme.errors import WorkerStartFailed
from cyme.models.application import ApplicationSource
from cyme.store.journal.log import Journal

logger = logging.getLogger(__name__)

CODE_CHECK_PERIOD_S: Final = 1.0
#: The files of each application are compared this often, in seconds.
COMPARE_PERIOD_S: Final = timer_s(5.0)
#: A failed load is retried after this many seconds, or this many times its duration if that is
#: longer.
RETRY_S: Final = timer_s(15.0)
RETRY_FACTOR: Final = 10.0
LOADS_MAX: Final = 4

#: When each file was changed, in nanoseconds since 1970; 0 for a file that is gone.
Moments = Mapping[str, int]


class _Monitored(Struct):
    loaded: Moments  # its files at the latest attempt to load it
    seen: Moments | None = None  # the same at the latest look, if they differed
    retry_at: float | None = None
    is_loading: bool = False


class CodeMonitor(PeriodicTask):
    """Monitors the applications of this branch's instances, and saves their last good code."""

    def __init__(self, known: KnownApplications, journal: Journal, clock: Clock) -> None:
        super().__init__(
            self.poll, period_s=CODE_CHECK_PERIOD_S, what="monitoring the code of applications"
        )
        self._known = known
        self._journal = journal
        self._clock = clock
        self._monitored: dict[ApplicationSource, _Monitored] = {}
        self._reported: set[tuple[str, float]] = set()  # app, and since when it fails
        self._look_at = 0.0
        self._loads = Pool(LOADS_MAX)

    def start(self) -> None:
        self._reported = {(each.app, each.since) for each in self._known.failures()}
        super().start()

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        self._loads.kill(timeout=timeout_s)
        self._save()

    def poll(self) -> None:
        self._report()
        self._save()
        if self._clock.monotonic() >= self._look_at:
            self._look_at = self._clock.monotonic() + COMPARE_PERIOD_S
            self._look()

    def _save(self) -> None:
        with suppress(OSError):  # the next round tries again, and a full disk has its own alert
            self._known.save()

    def _report(self) -> None:
        failures = {(each.app, each.since): each for each in self._known.failures()}
        for (app, since), failure in failures.items():
            if (app, since) not in self._reported:
                self._journal.record("app.code-broken", failure.summary, app=app)
        mended = {app for app, _ in self._reported} - {app for app, _ in failures}
        for app in sorted(mended):
            why = "the code of all its instances on this branch loads again"
            self._journal.record("app.code-mended", why, app=app)
        self._reported = set(failures)

    def _look(self) -> None:
        wanted_sources = self._known.wanted_here()
        self._monitored = {
            source: each for source, each in self._monitored.items() if source in wanted_sources
        }
        for source in wanted_sources:
            monitored = self._monitored.setdefault(source, _Monitored({}))
            if not monitored.loaded and (application := self._known.known(source)) is not None:
                monitored.loaded = dict(application.files)
            if (
                not monitored.is_loading
                and not self._loads.full()
                and self._needs_load(source, monitored)
            ):
                monitored.is_loading = True
                self._loads.spawn(self._load, source, monitored)

    def _needs_load(self, source: ApplicationSource, monitored: _Monitored) -> bool:
        files = in_thread(lambda: moments(monitored.loaded))
        before = monitored.seen
        monitored.seen = None if files == monitored.loaded else files
        if monitored.seen is not None:
            return monitored.seen == before  # editors and pip write for a while
        if not self._known.has_failed(source):
            monitored.retry_at = None
            return False
        if monitored.retry_at is None:
            monitored.retry_at = self._clock.monotonic() + RETRY_S
        return self._clock.monotonic() >= monitored.retry_at

    def _load(self, source: ApplicationSource, monitored: _Monitored) -> None:
        began = self._clock.monotonic()
        monitored.loaded = monitored.seen or monitored.loaded
        monitored.seen = None
        try:
            load = self._known.load if self._known.is_awaited(source) else self._known.check
            monitored.loaded = dict(load(source).files)
        except WorkerStartFailed:
            now = self._clock.monotonic()
            monitored.retry_at = now + max(RETRY_S, RETRY_FACTOR * (now - began))
        except Exception:  # the top of a greenlet; the next change is tried again
            logger.exception("checking the application %s failed", source.celery_app)
        finally:
            monitored.is_loading = False


def moments(paths: Iterable[str]) -> Moments:
    mtimes_ns = {}
    for path in paths:
        try:
            mtimes_ns[path] = os.stat(path).st_mtime_ns  # noqa: PTH116 - thousands of them
        except OSError:
            mtimes_ns[path] = 0
    return mtimes_ns
