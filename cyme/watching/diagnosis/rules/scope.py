"""Decides which findings a question about an app, a queue, an instance or a schedule shows."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct, field

from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding, subjects_of


class Scope(Struct, frozen=True, kw_only=True):
    """A subject, and all that its work depends on.

    Attributes:
        is_app: Whether the subject is all of ``apps``, and not a part of them.
        owners: The branch of each instance that works for the subject.
        brokers: Masked URLs.
    """

    apps: Collection[str]
    is_app: bool = False
    queues: Collection[str] = ()
    schedule: str = ""
    owners: Mapping[str, str] = field(default_factory=dict)
    brokers: Collection[str] = ()

    def includes(self, finding: Finding) -> bool:
        if not finding.app:
            # This branch has lost the network, which explains why it cannot check the subject.
            is_isolated = finding.cause is Cause.BRANCH_CUT_OFF and not finding.is_certain
            return is_isolated or subjects_of(finding)[0] in {*self.brokers, *self.owners.values()}
        if finding.app not in self.apps or self.is_app:
            return finding.app in self.apps
        if finding.instances or finding.queue:
            return finding.queue in self.queues or any(
                it in self.owners for it in finding.instances
            )
        return finding.name in {"", self.schedule}

    def part_of(self, whole: Diagnosis, asked: Diagnosis) -> Diagnosis:
        """Return the brokers' answer about the subject, with the rest that concerns it."""
        answered = {(each.cause, each.reason) for each in asked.findings}
        shown = (
            it for it in whole.findings if (it.cause, it.reason) in answered or self.includes(it)
        )
        return replace(asked, findings=tuple(shown), unknown=whole.unknown)
