"""The check before the first restart names each change, and refuses those that must do harm."""

import pytest

from cyme.models.application import Application
from cyme.models.records import Schedule, Stamp
from cyme.models.releases import STRANDING
from cyme.values import replace
from cyme.watching.releases.rules.changes import Changes, Consumers, between, objection, sentences
from tests.rules.releases.samples import change, deploy

OLD = Application(
    tasks=("mail", "routed"),
    routes=(("mail", "mails"),),
    consumed=("mails",),
    signatures=(("mail", "1user"),),
)
NAMED, DEFAULT = Consumers(named=frozenset({"mails", "fast"})), Consumers(has_default=True)
DAILY = Schedule(
    app="shop", name="daily", task="mail", arguments="[[7], {}]", stamp=Stamp(1, 0, "b1")
)


def changed(**fields):
    return [between(OLD, replace(OLD, **fields), [DAILY])] * 2


def test_a_task_that_loses_its_consumer_fails_a_deploy_unless_that_is_allowed():
    typo = changed(routes=(("mail", "mailz"),))
    assert "sends mail to mailz, which no worker" in objection(deploy(), typo, NAMED)
    assert not objection(deploy(waived=(STRANDING,)), typo, NAMED)
    assert not objection(change()[1], typo, NAMED)
    assert objection(deploy(), changed(consumed=("other",)), DEFAULT)


def test_harmless_changes_are_only_named():
    every = changed(routes=(("mail", "fast"), ("new", "pdf"), ("routed", "x")), consumed=("fast",))
    every.append(Changes(brokers=("redis://a", "redis://b")))
    assert not objection(deploy(), every, DEFAULT)
    assert sentences(every, DEFAULT) == (
        "The workers begin to consume from fast.",
        "The workers stop consuming from mails.",
        "The new code sends mail to fast, and not to mails.",
        "The new code sends new to pdf. No worker consumes from that queue.",
        "The workers move from redis://a to redis://b.",
    )
    assert sentences(changed(), NAMED) == ()


@pytest.mark.parametrize(
    ("signature", "fits"), [("1user 1year", False), ("1user 3year=", True), ("2args", True)]
)
def test_the_arguments_of_a_schedule_must_still_fit(signature, fits):
    every = changed(signatures=(("mail", signature),))
    assert ("schedule daily" in objection(deploy(), every, NAMED)) != fits
    assert len(sentences(every, NAMED)) == (not fits)


@pytest.mark.parametrize("fields", [{"is_enabled": False}, {"task": "unknown"}])
def test_a_paused_schedule_or_one_of_an_unknown_task_stops_no_deploy(fields):
    new = replace(OLD, signatures=(("mail", "1user 1year"),))
    assert between(OLD, new, [replace(DAILY, **fields)]).misfits == ()
