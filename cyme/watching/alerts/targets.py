"""The alert targets of a branch: those of ``--alert-url``, and those that the cluster shares."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import gevent
from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.controller.shared_list import SHARE_TIMEOUT_S, SharedList
from cyme.errors import Conflict, NotFound, Remedy
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.watching.alerts.formats import AUTO, PAGERDUTY, body_of, format_of
from cyme.watching.alerts.rules.targets import (
    TARGETS_MAX,
    AlertTarget,
    TargetAnswer,
    TargetStatus,
    merged,
)
from cyme.watching.deliveries.http_sender import HttpSender, NotTaken
from cyme.watching.deliveries.outbox import DeliveryQueue

SHARE_PERIOD_S: Final = 5.0

#: A test times out after this many seconds.
TEST_S: Final = 10.0

#: The targets of ``--alert-url`` are named with this prefix and their number.
FIXED_PREFIX: Final = "alert-url-"

_TICK_S: Final = 0.001


class _Route(Struct, frozen=True):
    target: AlertTarget
    sender: HttpSender
    outbox: DeliveryQueue

    @property
    def format(self) -> str:
        return format_of(self.target.url, self.target.format)

    @property
    def is_pager(self) -> bool:
        return self.format == PAGERDUTY

    def body_of(self, alert: Mapping[str, object]) -> bytes:
        return body_of(alert, self.format, self.target.url)

    def takes_bodies_of(self, other: _Route) -> bool:
        # A body for PagerDuty has the key of the other target's URL.
        return self.format == other.format and not self.is_pager


class AlertTargets(PeriodicTask):
    """Keeps the targets, and delivers alerts to them.

    Args:
        path: The file of the shared targets; None keeps them in memory.
        urls: The targets of ``--alert-url``.
        external_url: The URL at which people reach this branch, if that is not its own.
        sender_of: Returns the sender for a URL.
    """

    def __init__(
        self,
        path: Path | None,
        *,
        urls: Sequence[str] = (),
        external_url: str | None = None,
        sender_of: Callable[[str], HttpSender] = lambda url: HttpSender(url, secret=None),
        peers: Peers,
        cluster: str,
        clock: Clock,
    ) -> None:
        super().__init__(self.share, period_s=SHARE_PERIOD_S, what="sharing the alert targets")
        self._sender_of = sender_of
        self._external_url = external_url
        self._peers = peers
        self._here = peers.here
        self._cluster = cluster
        self._clock = clock
        self._fixed = tuple(
            AlertTarget(name=f"{FIXED_PREFIX}{number}", url=url)
            for number, url in enumerate(urls, 1)
        )
        self._shared = SharedList[AlertTarget](
            what="alert targets",
            path=path,
            items_type=tuple[AlertTarget, ...],
            merged=merged,
            peers=peers,
            exchange=lambda branches, ours: peers.ask_all(
                branches, self.merge_alert_targets_here, targets=ours, timeout_s=SHARE_TIMEOUT_S
            ),
            changed=self._route,
        )
        self._routes: dict[str, _Route] = {}

    def start(self) -> None:
        super().start()
        self._shared.load()

    def stop(self, timeout_s: float) -> None:
        """Stop; alerts that wait have ``timeout_s`` seconds to arrive."""
        super().stop(timeout_s)
        stopping = [gevent.spawn(each.outbox.stop, timeout_s) for each in self._routes.values()]
        gevent.joinall(stopping, timeout=2 * timeout_s)

    # --- delivering -------------------------------------------------------------------------------

    def page_url(self) -> str | None:
        """Return the URL of the page that alerts link to; None if the branch serves none."""
        info = self._peers.info(self._here)
        url = self._external_url or (info.url if info else None)
        return url and f"{url}/admin/"

    def send(self, alert: Mapping[str, object], *, except_to: str | None = None) -> None:
        """Queue the fields of an alert for every target that is not a pager."""
        self._queue(alert, except_to, to_pagers=False)

    def page(self, alert: Mapping[str, object], *, except_to: str | None = None) -> None:
        """Queue them for every pager, which has one incident for all alerts with one key."""
        self._queue(alert, except_to, to_pagers=True)

    def _queue(self, alert: Mapping[str, object], left_out: str | None, *, to_pagers: bool) -> None:
        for name, route in self._routes.items():
            if name != left_out and route.is_pager == to_pagers:
                route.outbox.put(f"{alert['id']}-{alert['state']}", route.body_of(alert))

    def has_any(self) -> bool:
        return bool(self._routes)

    def has_pager(self) -> bool:
        return any(each.is_pager for each in self._routes.values())

    def statuses(self) -> list[TargetStatus]:
        return [
            TargetStatus(
                name=name,
                origin=route.sender.name,
                format=route.format,
                is_auto=route.target.format == AUTO,
                is_fixed=route.target in self._fixed,
                delivered=route.outbox.delivered,
                waiting=route.outbox.waiting,
                error=route.outbox.error,
            )
            for name, route in self._routes.items()
        ]

    def failures(self) -> Iterator[tuple[str, str]]:
        """Yield the name of each target whose last delivery failed, and a reason."""
        for each in self.statuses():
            if each.error:
                fate = "is being retried" if each.waiting else "was dropped"
                yield each.name, f"an alert from {self._here} to {each.origin} {fate}: {each.error}"

    def test(self, name: str, reason: str, moment: str) -> TargetAnswer:
        """Send one test to a target at once, and return its answer."""
        route = self._named(name)
        test_id = uuid.uuid4().hex
        alert = {
            "id": test_id, "key": test_id, "kind": "test", "state": "test", "subject": name,
            "app": None, "reason": reason, "since": moment, "at": moment, "branch": self._here,
            "cluster": self._cluster, "url": self.page_url(),
        }  # fmt: skip
        began = time.monotonic()
        try:
            with gevent.Timeout(TEST_S, NotTaken(f"no answer within {TEST_S:g} s")):
                answer = route.sender.post(route.body_of(alert), delivery=f"{alert['id']}-test")
        except NotTaken as exc:
            ok = False
            status = None
            text = str(exc)
        else:
            ok = answer.is_accepted
            status = answer.status
            text = answer.text
        return TargetAnswer(
            name=name, ok=ok, status=status, text=text, took_s=time.monotonic() - began
        )

    def forget_error(self, name: str) -> None:
        """Forget an alert that was dropped, because the target has accepted a test since."""
        route = self._routes.get(name)
        if route is not None:
            route.outbox.forget_error()

    # --- changing ---------------------------------------------------------------------------------

    def put(self, name: str, url: str, form: str) -> bool:
        """Create or replace a shared target; return whether it is new."""
        with self._shared.writing:
            self._check_shared(name)
            is_new = name not in self._routes
            if is_new and sum(bool(each.url) for each in self._shared.items) >= TARGETS_MAX:
                raise Conflict(f"Cyme keeps at most {TARGETS_MAX} alert targets. Delete one first.")
            self.merge([AlertTarget(name=name, url=url, format=form, changed_at=self._stamp())])
        return is_new

    def delete(self, name: str) -> None:
        with self._shared.writing:
            self._named(name)
            self._check_shared(name)
            self.merge([AlertTarget(name=name, changed_at=self._stamp())])

    def merge(self, targets: Iterable[AlertTarget]) -> tuple[AlertTarget, ...]:
        """Merge changes into the shared targets, and return all of them."""
        return self._shared.merge(targets)

    @remote(writes=False)  # merging twice changes nothing
    def merge_alert_targets_here(self, targets: tuple[AlertTarget, ...]) -> tuple[AlertTarget, ...]:
        return self.merge(targets)

    def share(self) -> None:
        """Exchange the shared targets with the branches that have not had them."""
        self._shared.share()

    def _stamp(self) -> float:
        """Return a time after all known changes, also if another branch's clock is ahead."""
        later = (each.changed_at + _TICK_S for each in self._shared.items)
        return max([self._clock.wall(), *later])

    def _named(self, name: str) -> _Route:
        if name not in self._routes:
            words = "GET /cluster/alert-targets/ lists them"
            remedy = Remedy("list", name="alert-targets", text=words)
            raise NotFound.of("alert target", name, remedy)
        return self._routes[name]

    def _check_shared(self, name: str) -> None:
        if name.startswith(FIXED_PREFIX):
            raise Conflict(
                f"Names that begin with {FIXED_PREFIX!r} belong to --alert-url. Change that "
                "setting and restart Cyme, or choose another name."
            )

    def _route(self) -> None:
        """Give each target an outbox. Alerts that wait for a replaced URL go to the new one."""
        targets_by_name = {
            each.name: each for each in (*self._shared.items, *self._fixed) if each.url
        }
        before = self._routes
        routes = {}
        for name, target in targets_by_name.items():
            old = before.get(name)
            if old is not None and old.target == target:
                routes[name] = old
                continue
            sender = self._sender_of(target.url)
            routes[name] = route = _Route(target, sender, DeliveryQueue(sender))
            route.outbox.start()
        self._routes = routes
        for name, old in before.items():
            new = routes.get(name)
            if new is not old:
                old.outbox.hand_over(new.outbox if new and new.takes_bodies_of(old) else None)
