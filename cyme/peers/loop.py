"""Work that one branch does for an app, such as driving its releases or scaling it.

Every branch watches the apps that need the work, and checks at intervals whether it is in charge.
While their views differ, two branches may both be, so a step must be safe to take twice.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from math import inf
from typing import Final

from gevent.pool import Pool

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.errors import CymeError
from cyme.models.records import BranchId
from cyme.peers.peers import Peers

logger = logging.getLogger(__name__)

#: Number of apps whose steps run concurrently.
APPS_AT_A_TIME: Final = 32


class AppLoop:
    """Takes the steps of each app on the branch that is in charge of it.

    Attributes:
        name: The branches are ranked by the key ``NAME of APP``.
        standby_s: The pause while another branch is in charge, and after a failure, in seconds.
        is_due: Returns whether an app still needs steps.
        is_able: Returns whether this branch can take steps now.
        check: Asks another branch about an app, and raises unless that can take its steps.
        suits: Returns whether a branch is a candidate for an app at all.
        step: Takes a step, and returns the pause before the next, in seconds.
        on_standby: Called in place of ``step`` while this branch is not in charge.
        on_done: Called when an app needs no more steps.
    """

    def __init__(
        self,
        *,
        name: str,
        peers: Peers,
        standby_s: float,
        is_due: Callable[[str], bool],
        is_able: Callable[[], bool],
        check: Callable[[BranchId, str], object],
        suits: Callable[[BranchId, str], bool] = lambda _branch, _app: True,
        step: Callable[[str], float],
        on_standby: Callable[[str], object] = lambda _: None,
        on_done: Callable[[str], object],
    ) -> None:
        self.name = name
        self.peers = peers
        self.standby_s = standby_s
        self.is_due = is_due
        self.is_able = is_able
        self.check = check
        self.suits = suits
        self.step = step
        self.on_standby = on_standby
        self.on_done = on_done
        self._due_at: dict[str, float] = {}  # the next round of each app, in monotonic seconds
        self._running: set[str] = set()
        self._pool = Pool(APPS_AT_A_TIME)
        self._loop = PeriodicTask(self._dispatch, period_s=self._pause_s, what=self.name)

    def start(self) -> None:
        self._loop.start()

    def stop(self, timeout_s: float) -> None:
        self._loop.stop(timeout_s)
        self._pool.kill(timeout=timeout_s)

    def in_charge(self, app: str) -> BranchId:
        return self.peers.in_charge(
            f"{self.name} of {app}",
            lambda each: self.check(each, app),
            lambda each: self.suits(each, app),
        )

    def watch(self, app: str, *, at_once: bool = False) -> None:
        """Take the steps of an app from now on. ``at_once`` ends the current pause."""
        if at_once or app not in self._due_at:
            self._due_at[app] = 0.0
            self._loop.wake()

    def _pause_s(self) -> float | None:
        due = [at for app, at in self._due_at.items() if app not in self._running]
        return max(0.0, min(due) - time.monotonic()) if due else None

    def _dispatch(self) -> None:
        for app, due_at in list(self._due_at.items()):
            if app in self._running or due_at > time.monotonic():
                continue
            if self.is_due(app):
                self._running.add(app)
                self._pool.spawn(self._round, app)
            else:
                del self._due_at[app]
                self.on_done(app)

    def _round(self, app: str) -> None:
        pause_s = self.standby_s
        self._due_at[app] = inf
        try:
            if self.is_able() and self.in_charge(app) == self.peers.here:
                pause_s = self.step(app)
            else:
                self.on_standby(app)
        except CymeError as exc:
            logger.warning("the %s of %s cannot continue now: %s", self.name, app, exc.detail)
        except Exception:  # the top of a greenlet; the next round tries again
            logger.exception("a step of the %s of %s failed", self.name, app)
        finally:
            self._due_at[app] = min(self._due_at[app], time.monotonic() + pause_s)
            self._running.discard(app)
            self._loop.wake()
