"""Asks the diagnosis about an app during a deploy, or while a platform rolls out a release.

A diagnosis takes up to three seconds. It runs beside the steps of the release.

A *sign* suggests that tasks go where no worker takes them: a task that no longer arrives, or an
undeclared queue that workers send to. A release waits for a diagnosis that began after each sign.
"""

from __future__ import annotations

import logging
from collections import defaultdict, deque
from math import inf

import gevent
from gevent.pool import Pool
from msgspec import Struct, field

from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.records import Release, ReleaseState
from cyme.models.releases import EVERYONE, is_diagnosed
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.rules.findings import Diagnosis
from cyme.watching.diagnosis.use_cases import Diagnoses
from cyme.watching.releases.rules import blame
from cyme.watching.releases.rules.task_comparison import Comparison

logger = logging.getLogger(__name__)

#: Seconds from the start of one diagnosis to the next, once a worker has restarted.
INQUIRY_PERIOD_S = 4.0

#: A diagnosis asks the workers, and competes with their starts. So while the parts of a release
#: restart without a sign of a fault, the period is at least this many seconds for each instance.
#: The same applies to each attached worker during a rollout.
INQUIRY_PERIOD_S_EACH = 0.1

#: Diagnoses are late once those that were not whole, in a row, have taken this many seconds.
DIAGNOSES_LATE_AFTER_S = 5.0

#: A step waits this long for a diagnosis that it has started, in seconds.
QUICK_S = 0.02

#: A release waits for new signs at most this often. An app may make up names of queues all day.
EXTRA_LOOKS_MAX = 8

_FAILED = Diagnosis(unknown=("the app (its diagnosis failed)",), is_whole=False)


class _Inquiry(Struct, kw_only=True):
    """The diagnoses of one deploy, or of the groups of one app. Times are monotonic seconds."""

    release: tuple[str, float] | None = None  # the name and the start of a deploy
    before: list[Diagnosis] = field(default_factory=list)
    since: deque[Diagnosis] = field(default_factory=lambda: deque(maxlen=blame.TRIES_MAX))
    asking: gevent.Greenlet | None = None
    asked_at: float = -inf
    answered_at: float = -inf
    workers: int = 0  # the attached ones of the app
    gaps_s: float = 0.0  # how long the diagnoses since the last whole one took
    is_unsettled: bool = False  # as in the latest ``Health``, or in one since the last start
    signs: set[str] = field(default_factory=set)
    looks_wanted: int = 0  # how often new signs have shown
    looks_taken: int = 0  # how many of those had shown when the last finished diagnosis began

    def note(self, signs: set[str]) -> None:
        if not signs <= self.signs and self.looks_wanted < EXTRA_LOOKS_MAX:
            self.signs |= signs
            self.looks_wanted += 1

    @property
    def owes_look(self) -> bool:
        return self.looks_taken < self.looks_wanted

    @property
    def is_late(self) -> bool:
        return self.gaps_s >= DIAGNOSES_LATE_AFTER_S

    def known_findings(self) -> tuple[str, ...] | None:
        return blame.known_findings(self.before, is_late=self.is_late)


class Inquiries(UseCases):
    def __init__(self, context: Context, diagnoses: Diagnoses, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._diagnoses = diagnoses
        self._telemetry = telemetry
        self._inquiries: dict[str, _Inquiry] = {}
        self._of_groups: defaultdict[str, _Inquiry] = defaultdict(_Inquiry)
        self._pool = Pool()  # one greenlet for each release

    def stop(self, timeout_s: float) -> None:
        self._pool.kill(timeout=timeout_s)

    def forget(self, app: str) -> None:
        self._inquiries.pop(app, None)

    def forget_groups(self, app: str) -> None:
        self._of_groups.pop(app, None)

    def known_findings(self, release: Release) -> tuple[str, ...] | None:
        """Return the findings from before a release; None while they are not known."""
        if release.known_findings is not None or not is_diagnosed(release):
            return release.known_findings
        return self._of_deploy(release, set()).known_findings()

    def health(self, release: Release, tasks: Comparison) -> blame.Health:
        if not is_diagnosed(release):
            return blame.Health()
        if release.state is ReleaseState.CHECKING:
            return blame.Health(is_unsettled=release.known_findings is None)
        inquiry = self._of_deploy(release, self._signs(release.app, tasks))
        health = blame.health(release, [*inquiry.since], tasks, is_late=inquiry.is_late)
        inquiry.is_unsettled = health.is_unsettled
        return replace(health, is_unsettled=health.is_unsettled or inquiry.owes_look)

    def follow_groups(self, app: str, *, workers: int) -> None:
        """Start the next diagnosis of an app that has groups on trial, if it is due."""
        inquiry = self._of_groups[app]
        inquiry.workers = workers
        self._ask_for_groups(app, inquiry)

    def take_last_look(self, app: str, *, step_s: float) -> bool:
        """Return whether the latest diagnosis is fresh enough for a verdict; else start one.

        That one is still fresh at the trial's next step, which is at most ``step_s`` away.
        """
        inquiry = self._of_groups[app]
        if self._clock.monotonic() - inquiry.answered_at <= INQUIRY_PERIOD_S + step_s:
            return True
        self._start(app, inquiry, is_before=False)
        return False

    def _ask_for_groups(self, app: str, inquiry: _Inquiry) -> None:
        calm_s = 0.0 if inquiry.is_unsettled else INQUIRY_PERIOD_S_EACH * inquiry.workers
        asked_at = inquiry.asked_at
        self._ask_if_due(app, inquiry, max(INQUIRY_PERIOD_S, calm_s))
        inquiry.is_unsettled &= inquiry.asked_at == asked_at

    def health_of_group(
        self, release: Release, tasks: Comparison, scope: blame.GroupScope
    ) -> blame.Health:
        inquiry = self._of_groups[release.app]
        signs = {*scope.unread, *tasks.errors.work.missing}
        inquiry.note(signs)
        self._ask_for_groups(release.app, inquiry)
        diagnoses = [*inquiry.since]
        health = blame.health_of_group(release, diagnoses, tasks, scope, is_late=inquiry.is_late)
        inquiry.is_unsettled |= bool(signs) or (health.is_unsettled and bool(diagnoses))
        owes_look = bool(signs) and inquiry.owes_look
        return replace(health, is_unsettled=health.is_unsettled or owes_look)

    def _signs(self, app: str, tasks: Comparison) -> set[str]:
        """Only the event leader of a broker knows the queues that workers send to."""
        signs = set(tasks.errors.work.missing)
        for ledger in self._telemetry.collecting.ledgers().values():
            for queue, (node, _) in ledger.destinations.items():
                sender = self._records.instance(node.partition("@")[0])
                if sender and sender.app == app and self._records.queue(app, queue) is None:
                    signs.add(queue)
        return signs

    def _period_s(self, release: Release, inquiry: _Inquiry) -> float:
        is_trial = release.state is ReleaseState.FIRST
        # What the check has warned of may show only when the last old worker is gone.
        is_last_look = bool(release.warnings) and release.reached == EVERYONE
        has_sign = inquiry.is_unsettled or bool(release.waits_for)
        if is_trial or is_last_look or has_sign:
            return INQUIRY_PERIOD_S
        return max(
            INQUIRY_PERIOD_S, INQUIRY_PERIOD_S_EACH * len(self._records.instances_of(release.app))
        )

    def _of_deploy(self, release: Release, signs: set[str]) -> _Inquiry:
        """Return the diagnoses so far, and start the next one if it is due."""
        identity = release.name, release.created_at
        inquiry = self._inquiries.get(release.app)
        if inquiry is None or inquiry.release != identity:
            inquiry = self._inquiries[release.app] = _Inquiry(release=identity)
        inquiry.note(signs)
        if release.state is not ReleaseState.CHECKING:
            self._ask_if_due(release.app, inquiry, self._period_s(release, inquiry))
        elif inquiry.known_findings() is None:
            self._start(release.app, inquiry, is_before=True)
        return inquiry

    def _ask_if_due(self, app: str, inquiry: _Inquiry, period_s: float) -> None:
        is_old = self._clock.monotonic() - inquiry.asked_at >= period_s
        if is_old or inquiry.owes_look or not inquiry.since:
            self._start(app, inquiry, is_before=False)

    def _start(self, app: str, inquiry: _Inquiry, *, is_before: bool) -> None:
        if not inquiry.asking:  # a greenlet is false once it has ended
            inquiry.asked_at = self._clock.monotonic()
            inquiry.asking = self._pool.spawn(self._ask, app, inquiry, is_before=is_before)
            inquiry.asking.join(timeout=QUICK_S)

    def _ask(self, app: str, inquiry: _Inquiry, *, is_before: bool) -> None:
        diagnosis = _FAILED
        looks_wanted = inquiry.looks_wanted
        try:
            diagnosis = self._diagnoses.of_app(app)
        except CymeError as exc:
            logger.warning("the app %s was not diagnosed for its release: %s", app, exc.detail)
        except Exception:  # the top of a greenlet; the release must not wait for ever
            logger.exception("diagnosing %s for its release failed", app)
        inquiry.answered_at = self._clock.monotonic()
        took_s = inquiry.answered_at - inquiry.asked_at
        inquiry.gaps_s = 0.0 if diagnosis.is_whole else inquiry.gaps_s + took_s
        if is_before:
            inquiry.before.append(diagnosis)
        else:
            inquiry.since.append(diagnosis)
            inquiry.looks_taken = looks_wanted
