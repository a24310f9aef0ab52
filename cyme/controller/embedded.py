"""Keeps an app on the machine of its embedded broker.

Each machine has its own embedded broker. A worker on a second machine would get none of the app's
tasks, and a second lease would send each scheduled run again.

No record names that machine, so an application stays free to name a broker in a later release. It
is the machine of the app's oldest instance, which never moves to another one.
"""

from __future__ import annotations

from operator import attrgetter

from cyme.controller.application.released import running_app
from cyme.controller.application.specs import broker_of, explicit_spec
from cyme.errors import Conflict
from cyme.models.application import FindApplication
from cyme.models.names import is_stand_in
from cyme.models.records import App, BranchId, Broker, Instance
from cyme.peers.peers import Peers
from cyme.store.records import RecordStore

_age = attrgetter("created_at", "name")


class EmbeddedApps:
    def __init__(
        self,
        records: RecordStore,
        find_application: FindApplication,
        default_broker: Broker,
        peers: Peers,
    ) -> None:
        self._records = records
        self._find_application = find_application
        self._default_broker = default_broker
        self._peers = peers

    def has_other_machines(self) -> bool:
        return len({each.machine for each in self._peers.infos()}) > 1

    def is_undecided(self, app: App) -> bool:
        """Return whether only its unknown application can show where an app may run."""
        may_be_bound = self._default_broker.is_embedded and self.has_other_machines()
        return may_be_bound and self._broker(None, app) is None

    def is_embedded(self, app: App, instance: Instance | None = None) -> bool:
        broker = self._broker(instance, app)
        return broker is not None and broker.is_embedded

    def _broker(self, instance: Instance | None, app: App) -> Broker | None:
        """Return a broker, or None while an application that may name it has not loaded."""
        spec = explicit_spec(instance, app)
        follows_application = spec.broker is None and spec.application_name is not None
        if follows_application and self._find_application(instance, app) is None:
            return None
        return broker_of(instance, app, self._default_broker, self._find_application)

    def bound_to(self, app: App) -> BranchId | None:
        """Return a branch on the only machine for an app's workers; None if any can become it."""
        named = app.spec.broker
        if named and named.is_embedded and named.password == self._default_broker.password:
            return self._peers.here
        for each in sorted(self._records.instances_of(app.name), key=_age):
            # Own variables give an instance its own load, of which this branch may know nothing.
            is_like_app = each.spec.application_name is None and self._broker(each, app) is None
            if self._counts(each) and self.is_embedded(app, None if is_like_app else each):
                return each.owner
        return None

    def last_used(self, app: App) -> BranchId | None:
        """Return where the tasks of an app without instances wait, if the records show that."""
        if earlier := list(filter(self._counts, self._records.deleted_instances_of(app))):
            return max(earlier, key=_age).owner
        return BranchId(app.stamp.origin) if app.spec.broker else None

    def _counts(self, instance: Instance) -> bool:
        is_member = self._peers.info(instance.owner) is not None
        return is_member and not is_stand_in(instance.name, instance.queues)

    def host(self, app: App) -> BranchId | None:
        """Return a branch beside an app's embedded broker; None if it has another broker."""
        if not self.is_embedded(app):
            return None
        host = self.bound_to(app) or self.last_used(app) or BranchId(app.stamp.origin)
        return host if self._peers.info(host) else min(each.id for each in self._peers.counted())

    def reaches(self, branch: BranchId, app: str) -> bool:
        """Return whether a branch would use the same broker as the workers of an app."""
        record = self._records.app(app)
        host = self.host(record) if record else None
        return host is None or self._peers.share_machine(branch, host)

    def why_misplaced(self, instance: Instance) -> str:
        """Return why the worker of an instance must not run on this machine; empty if it may."""
        app = running_app(self._records, instance)
        bound = self.bound_to(app) if app and self.is_embedded(app, instance) else None
        if bound is None or self._peers.share_machine(self._peers.here, bound):
            return ""
        return only_on(bound, instance.app)

    def check_machine(self, instance: Instance) -> None:
        if why := self.why_misplaced(instance):
            raise Conflict(why)

    def check_reached(self, app: App) -> None:
        """Refuse to send a task to this machine's embedded broker in place of the app's."""
        if not self.reaches(self._peers.here, app.name):
            raise Conflict(
                f"The app {app.name!r} uses the embedded broker of branch {self.host(app)!r}, "
                "which no other machine reaches. Send this request to that branch."
            )

    def doubts(self, app: App) -> list[str]:
        host = self.host(app)
        return [only_on(host, app.name)] if host and self.has_other_machines() else []


def only_on(branch: str, app: str) -> str:
    return (
        f"The app {app!r} uses the embedded broker of branch {branch!r}, so its workers can run "
        f"only on that machine. 'cyme set app {app} broker=URL' names one that all machines reach."
    )
