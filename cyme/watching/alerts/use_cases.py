"""Use cases of alert targets. No reply, event or log contains the URL of a target."""

from __future__ import annotations

from datetime import UTC, datetime

from cyme.controller.shared_list import SHARE_TIMEOUT_S
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import InvalidRequest
from cyme.models.access import Caller, Role, require
from cyme.models.names import check_name
from cyme.peers.remote import remote
from cyme.watching.alerts.formats import AUTO, PAGERDUTY, format_of
from cyme.watching.alerts.pagerduty import routing_key_in
from cyme.watching.alerts.rules.targets import TargetAnswer, TargetStatus
from cyme.watching.alerts.targets import AlertTargets

_ACTION = "change alert targets"


class Alerting(UseCases):
    def __init__(self, context: Context, alert_targets: AlertTargets) -> None:
        super().__init__(context)
        self._alert_targets = alert_targets

    def targets(self) -> list[TargetStatus]:
        """Return the targets, with the deliveries of this branch."""
        return self._alert_targets.statuses()

    def put(
        self, name: str, url: str, form: str | None, *, caller: Caller
    ) -> tuple[TargetStatus, bool]:
        """Create or change a target on all branches; return it, and whether it is new.

        Without ``form``, a target keeps the format that was chosen for it.
        """
        require(caller, Role.ADMIN, _ACTION)
        chosen = {each.name: each.format for each in self.targets() if not each.is_auto}
        form = form or chosen.get(name, AUTO)
        if format_of(url, form) == PAGERDUTY and not routing_key_in(url):
            raise InvalidRequest.of(
                "url", "needs PagerDuty's integration key: add ?routing_key=KEY to it"
            )
        is_new = self._alert_targets.put(check_name("alert target", name), url, form)
        status = next(each for each in self._alert_targets.statuses() if each.name == name)
        action = f"alert target {name!r} set to {status.origin}"
        self._writes.record("cluster.alert-target-set", caller, action, name=name)
        self._alert_targets.share()
        return status, is_new

    def delete(self, name: str, *, caller: Caller) -> None:
        require(caller, Role.ADMIN, _ACTION)
        self._alert_targets.delete(name)
        action = f"alert target {name!r} deleted"
        self._writes.record("cluster.alert-target-deleted", caller, action, name=name)
        self._alert_targets.share()

    def test(self, name: str, *, caller: Caller) -> TargetAnswer:
        """Send a test from this branch. A success resolves ``alert-undelivered`` everywhere."""
        require(caller, Role.OPERATOR, "test alert targets")
        now = f"{datetime.fromtimestamp(self._clock.wall(), UTC):%Y-%m-%dT%H:%M:%SZ}"
        answer = self._alert_targets.test(name, f"This is a test by {caller.name}.", now)
        if answer.ok:
            self._peers.ask_all(
                self._peers.present(),
                self.forget_alert_error_here,
                name=name,
                timeout_s=SHARE_TIMEOUT_S,
            )
        return answer

    @remote(writes=False)
    def forget_alert_error_here(self, name: str) -> None:
        self._alert_targets.forget_error(name)
