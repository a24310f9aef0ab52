"""Chooses the event leader of a broker, which collects its task events and queue depths.

One branch per broker is enough, and it can be any branch that reaches the broker. Each branch
computes the leader from its own view of the cluster, so branches agree without asking each other.
While their views differ, there may briefly be two leaders or none; ``handover`` bridges that time.
On a relayed broker, two leaders each get a part of the events.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import cache

from cyme.brokers.keys import Access, broker_key
from cyme.controller.application.specs import broker_of
from cyme.models.application import FindApplication, no_application
from cyme.models.branches import BranchInfo
from cyme.models.records import App, BranchId, Broker, Instance
from cyme.peers.ranking import ranking


def brokers_in_use(
    apps: Iterable[App],
    instances: Iterable[Instance],
    default: Broker,
    lookup: FindApplication = no_application,
    app_of: Callable[[Instance], App | None] | None = None,
) -> tuple[Mapping[Access, Broker], Mapping[str, frozenset[BranchId]]]:
    """Return the brokers that apps and instances use.

    Args:
        default: The broker of apps that name none.
        app_of: Returns the app as an instance runs it, which a deploy changes before its record.

    Returns:
        The brokers, and for each broker's key the branches that own an instance on it. If a broker
        has several URLs, the most used one is chosen, and ties go to the first in alphabetical
        order. So all branches choose the same URL, and one app's wrong password does not affect the
        others.
    """
    apps_by_name = {app.name: app for app in apps}
    uses: dict[Access, Counter[str]] = {}
    owners: dict[str, set[BranchId]] = {}
    key_of = cache(broker_key)  # many records name the same few brokers

    def noted(broker: Broker) -> str:
        key = key_of(broker)
        uses.setdefault((key, broker.options), Counter())[broker.url] += 1
        return key

    for app in apps_by_name.values():
        noted(broker_of(None, app, default, lookup))
    for instance in instances:
        its = app_of(instance) if app_of else apps_by_name.get(instance.app)
        key = noted(broker_of(instance, its, default, lookup))
        owners.setdefault(key, set()).add(instance.owner)
    return (
        {
            access: Broker(min(urls, key=lambda url: (-urls[url], url)), access[1])
            for access, urls in uses.items()
        },
        {key: frozenset(branches) for key, branches in owners.items()},
    )


def leader_of(
    key: str, branches: Iterable[BranchInfo], owners: frozenset[BranchId] = frozenset()
) -> BranchId | None:
    """Return the event leader of a broker; None if no branch is present.

    Args:
        key: The broker's key, from ``broker_key``.
        owners: The branches that own an instance on the broker, and therefore reach it. If none of
            them is present, any branch may lead.
    """
    ranked = ranking(key, branches)
    return next(iter([branch for branch in ranked if branch in owners] or ranked), None)
