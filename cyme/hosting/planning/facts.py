"""Gathers the queues and the URLs of the other apps."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress

from cyme.base.greenlets.gather import for_all
from cyme.base.text.urls import urls_in
from cyme.brokers.keys import broker_key
from cyme.controller.applications import Applications
from cyme.controller.leaders.namespaces import NAMES_MAX
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.hosting.planning import rules
from cyme.hosting.planning.rules import QueueUse, SharedQueues
from cyme.models.application import Application
from cyme.models.records import App, Broker, env_map
from cyme.store.scaling import group_scalings_of

#: The applications that this branch does not know yet have this many seconds to load.
LEARN_TIMEOUT_S = 30.0


class OtherApps(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        identify: Callable[[Sequence[Broker]], Mapping[Broker, str]],
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._identify = identify

    def learn(self, own: str) -> list[str]:
        """Learn the applications of the other apps; return the apps that remain unknown."""

        def learn(app: App) -> None:
            with suppress(CymeError):
                self._applications.insist_on(app, LEARN_TIMEOUT_S)

        for_all(self._unknown(own), learn, timeout_s=LEARN_TIMEOUT_S)
        return [each.name for each in self._unknown(own)]

    def _unknown(self, own: str) -> list[App]:
        named = (it for it in self._records.apps() if it.spec.application_name and it.name != own)
        return [each for each in named if self._find_application(None, each) is None]

    def sharing(self, own: QueueUse) -> tuple[SharedQueues, ...]:
        """Return the apps whose tasks a worker would take."""
        apps = (each for each in self._records.apps() if each.name != own.app)
        uses = [use for app in apps for use in self._uses(app) if rules.may_meet(own, use)]
        servers = {
            each.broker: {broker_key(Broker(url)) for url in urls_in(each.broker.url)}
            for each in (own, *uses)
        }
        alike = [each for each in servers if each.kind is own.broker.kind]
        if own.broker.kind.has_identity and len(set(map(broker_key, alike))) > 1:
            for broker, identity in self._identify(alike[:NAMES_MAX]).items():
                servers[broker].add(identity)
        return rules.shared(own, uses, servers)

    def _uses(self, app: App) -> Iterator[QueueUse]:
        instances = self._records.instances_of(app.name)
        for each in instances:
            queues = frozenset(self._find.queues_consumed(each))
            yield QueueUse(app.name, self._find.broker_of(each), queues)
        groups = group_scalings_of(self._records, app.name)
        waiting = {queue for _, group in groups for queue in group.queues}
        if not instances:  # its tasks wait for its next worker
            application = self._find_application(None, app) or Application()
            waiting.update(each.name for each in application.queues)
        yield QueueUse(app.name, self._find.broker_of(app), frozenset(waiting))

    def urls(self) -> Iterator[str]:
        """Yield the URLs that the apps name, as for their results or a cache."""
        yield self._default_broker.url
        yield from (each.url for each in self._find.brokers_in_use()[0].values())
        for app in self._records.apps():
            yield from urls_of(app, self._find_application(None, app) or Application())


def urls_of(app: App, application: Application) -> list[str]:
    texts = (app.spec.result_backend, application.result_backend, *env_map(app.spec).values())
    return [each for each in texts if each and "://" in each]
