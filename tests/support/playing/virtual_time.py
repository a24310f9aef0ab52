"""An event loop for gevent that skips every wait.

Greenlets run unchanged, with their own periods and timeouts. Computing takes no time.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import count
from math import inf
from typing import Any, Self
from unittest.mock import patch

import gevent
from gevent.exceptions import LoopExit
from gevent.hub import Hub, set_hub
from gevent.monkey import get_original
from gevent.threadpool import ThreadPool

from cyme.base.greenlets import cooperation
from tests.support.clock import WALL_S

#: The monotonic time at the start. Much code takes 0 for long ago.
UPTIME_S = 1000.0


class VirtualClock:
    """A ``Clock`` with an agenda. ``now_s`` counts from its start."""

    def __init__(self, wall_s: float) -> None:
        self.now_s = 0.0
        self._wall_s = wall_s
        self._agenda: list[tuple[float, int, Callable[..., object], tuple[object, ...]]] = []
        self._order = count()

    def monotonic(self) -> float:
        return UPTIME_S + self.now_s

    def wall(self) -> float:
        return self._wall_s + self.now_s

    def after(self, seconds: float, action: Callable[..., object], *arguments: object) -> None:
        """Call a function later. It must not wait."""
        due_s = self.now_s + max(0.0, seconds)
        heapq.heappush(self._agenda, (due_s, next(self._order), action, arguments))

    def clear(self) -> None:
        self._agenda.clear()

    def run(self) -> None:
        while self._agenda:
            self.now_s, _, action, arguments = heapq.heappop(self._agenda)
            action(*arguments)


class _Watcher:
    """One of gevent's timers or callbacks. Without a delay it never fires."""

    def __init__(self, clock: VirtualClock, delay_s: float | None) -> None:
        self._clock = clock
        self._delay_s = delay_s
        self._starts = 0
        self.callback: Callable[..., object] | None = None
        self.args: tuple[object, ...] | None = None

    @property
    def pending(self) -> bool:
        return self.callback is not None

    active = pending

    def start(self, callback: Callable[..., object], *args: object, **_: object) -> None:
        self.callback = callback
        self.args = args
        self._starts += 1
        if self._delay_s is not None:
            self._clock.after(self._delay_s, self._fire, self._starts)

    def _fire(self, start: int) -> None:
        if self.callback is not None and start == self._starts:
            callback = self.callback
            self.callback = None
            callback(*self.args or ())
            if self.callback is None:
                self.args = None

    def stop(self, *_: object) -> None:
        self.callback = self.args = None

    close = __exit__ = stop

    def __enter__(self) -> Self:
        return self


class _Callback(_Watcher):
    def __bool__(self) -> bool:
        return self.args is not None


class _Loop:
    """The part of gevent's loop that code without sockets needs."""

    default = False
    approx_timer_resolution = 0.001
    error_handler: Any = None

    def __init__(self, clock: VirtualClock) -> None:
        self._clock = clock
        self.now = self.update_now = clock.monotonic

    def run(self) -> None:
        while True:
            try:
                return self._clock.run()
            except (Exception, KeyboardInterrupt, SystemExit) as error:  # noqa: BLE001
                # The main greenlet gets the error, and still needs the hub to stop the others.
                self.error_handler.parent.throw(error)

    def timer(self, after: float, **_: object) -> _Watcher:
        return _Watcher(self._clock, after)

    def fork(self, **_: object) -> _Watcher:
        return _Watcher(self._clock, None)

    def run_callback(self, function: Callable[..., object], *arguments: object) -> _Callback:
        callback = _Callback(self._clock, 0.0)
        callback.start(function, *arguments)
        return callback

    run_callback_threadsafe = run_callback


def _at_once(
    _pool: object,
    work: Callable[..., object],
    args: Sequence[object] = (),
    kwds: Mapping[str, object] | None = None,
) -> object:
    return work(*args, **kwds or {})


@contextmanager
def virtual_time(wall_s: float = WALL_S) -> Iterator[VirtualClock]:
    """Give this thread a new hub. The greenlets of its real hub stand still meanwhile."""
    clock = VirtualClock(wall_s)
    real = gevent.get_hub()
    hub = Hub(loop=_Loop(clock))
    set_hub(hub)
    try:
        with (
            patch("time.monotonic", clock.monotonic),
            patch.object(ThreadPool, "apply", _at_once),
            patch.object(cooperation, "_turn_ends_at", inf),  # work takes no time here
            patch("os.close", get_original("os", "close")),  # gevent's own needs a real loop
        ):
            yield clock
    finally:
        set_hub(real)
        clock.clear()
        with suppress(LoopExit):
            hub.throw()  # The garbage collector cannot free a greenlet that has not ended.
