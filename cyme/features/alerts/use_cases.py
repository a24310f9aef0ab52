"""Use cases of alert targets. No reply, event or log contains the URL of a target."""

from __future__ import annotations

from datetime import UTC, datetime

from cyme.controller.use_cases import UseCases
from cyme.errors import NotSupported
from cyme.features.alerts.rules.targets import AlertTarget, TargetAnswer, TargetStatus
from cyme.features.alerts.targets import SHARE_S, AlertTargets
from cyme.models.access import Caller, Role, require
from cyme.models.names import check_name
from cyme.peers.remote import remote

_ACTION = "change alert targets"


class Alerting(UseCases):
    def targets(self) -> list[TargetStatus]:
        """Return the targets, with the deliveries of this branch."""
        return self._targets().statuses()

    def put(self, name: str, url: str, form: str, *, caller: Caller) -> tuple[TargetStatus, bool]:
        """Create or replace a target on all branches; return it, and whether it is new."""
        require(caller, Role.ADMIN, _ACTION)
        targets = self._targets()
        is_new = targets.put(check_name("alert target", name), url, form)
        status = next(each for each in targets.statuses() if each.name == name)
        action = f"alert target {name!r} set to {status.origin}"
        self._writes.record("cluster.alert-target-set", caller, action, name=name)
        targets.share()
        return status, is_new

    def delete(self, name: str, *, caller: Caller) -> None:
        require(caller, Role.ADMIN, _ACTION)
        targets = self._targets()
        targets.delete(name)
        action = f"alert target {name!r} deleted"
        self._writes.record("cluster.alert-target-deleted", caller, action, name=name)
        targets.share()

    def test(self, name: str, *, caller: Caller) -> TargetAnswer:
        """Send a test from this branch. A success resolves ``alert-undelivered`` everywhere."""
        require(caller, Role.OPERATOR, "test alert targets")
        now = f"{datetime.fromtimestamp(self._clock.wall(), UTC):%Y-%m-%dT%H:%M:%SZ}"
        answer = self._targets().test(name, f"This is a test by {caller.name}.", now)
        if answer.ok:
            branches = [self._records.branch_id, *self._owners.others()]
            self._owners.gather(
                branches, self.forget_alert_error_here, name=name, timeout_s=SHARE_S
            )
        return answer

    @remote(writes=False)
    def forget_alert_error_here(self, name: str) -> None:
        self._targets().forget_error(name)

    @remote(writes=False)  # merging twice changes nothing
    def merge_alert_targets_here(self, targets: tuple[AlertTarget, ...]) -> tuple[AlertTarget, ...]:
        return self._targets().merge(targets)

    def _targets(self) -> AlertTargets:
        if self._parts.alert_targets is None:
            raise NotSupported(f"Branch {self._records.branch_id!r} sends no alerts.")
        return self._parts.alert_targets
