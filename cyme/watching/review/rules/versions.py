"""Check: will the workers' Celery work with the next version of their RabbitMQ?"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cyme.base.text.words import does
from cyme.models.celery_versions import release_of
from cyme.watching.review.rules.inputs import ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Doubt, Fine, Statement

#: This RabbitMQ refuses global QoS, and transient queues that are not exclusive. Celery uses both
#: until the second version.
STRICT_RABBITMQ: Final = (4, 3)
ADAPTED_CELERY: Final = (5, 7)

#: An earlier RabbitMQ has to take other upgrades first.
NEAR_RABBITMQ: Final = (4, 0)


def too_old(facts: ReviewFacts) -> Iterator[Statement]:
    version = facts.broker.rabbitmq_version
    if not version:
        return
    if not NEAR_RABBITMQ <= version < STRICT_RABBITMQ:
        yield Fine()
        return
    workers = [each.facts.model for each in facts.workers]
    if unknown := [each.name for each in workers if release_of(each.celery) is None]:
        yield Doubt(f"{does(unknown, 'send')} no heartbeats, which have the version of Celery")
    old: dict[str, dict[str, str]] = {}
    for worker in workers:
        if (release_of(worker.celery) or ADAPTED_CELERY) < ADAPTED_CELERY:
            old.setdefault(worker.app, {})[worker.name] = worker.celery
        else:
            yield Fine()
    for app, celery_by_worker in old.items():
        yield _item(facts, app, celery_by_worker)


def _item(facts: ReviewFacts, app: str, celery_by_worker: dict[str, str]) -> Item:
    present = _dotted(facts.broker.rabbitmq_version)
    strict = _dotted(STRICT_RABBITMQ)
    celery = min(celery_by_worker.values())
    return Item(
        check=Check.CELERY_TOO_OLD,
        app=app,
        subject=facts.broker.broker,
        reason=f"Celery {celery} does not work with the defaults of RabbitMQ {strict}.",
        evidence=(f"{does(sorted(celery_by_worker), 'run')} with it on RabbitMQ {present}.",),
        distance=f"After an upgrade to {strict}, the broker refuses their queues for commands.",
        advice=f"Require Celery {_dotted(ADAPTED_CELERY)} or later in the application's "
        "dependencies, and deploy that before you upgrade the broker. A host may upgrade the "
        "broker by itself.",
        is_certain=False,
    )


def _dotted(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))
