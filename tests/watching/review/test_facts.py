"""Which tasks, workers and periodic entries the review gathers."""

import pytest

from cyme.brokers.interfaces import Inspections
from cyme.models.application import Application
from cyme.models.task_events import WorkerEvent
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.facts.broker import BrokerFactFinder
from cyme.watching.review.facts import SPAN_S, ReviewFactFinder
from cyme.watching.review.rules.inputs import BeatEntry, ReviewFacts
from cyme.watching.review.samples import Samples
from tests.controller.house import BROKER
from tests.doubles import double
from tests.rules.diagnosis import builders
from tests.rules.review.builders import Past, worker
from tests.watching.schedules.test_broker_schedules import schedule
from tests.watching.shop import NOW


def account(name="mail", ago_s=60):
    return Past(name, builders.NOW - NOW + ago_s).runs(1).account


@pytest.fixture
def gather(shop):
    def gathered(*workers, accounts=None, silent=(), runs=(), **of_broker):
        every = (each.facts for each in (*workers, *silent))
        broker = replace(builders.facts(*every), **{"now": NOW} | of_broker)
        settings = {each.facts.model.node: each.settings for each in workers}
        real = shop.service.telemetry
        finder = ReviewFactFinder(
            shop.context,
            double(BrokerFactFinder, gather=lambda *_, **__: broker),
            double(Samples, stored_runs=lambda _: runs, retried=lambda _: {}),
            shop.service.running_workers,
            double(
                TaskMonitor,
                accounts=accounts or [account()],
                collecting=real.collecting,
                locate=real.locate,
            ),
            double(Inspections, settings=lambda *_, **__: settings),
        )
        return finder.gather(shop.question(), ["shop", "blog"], timeout_s=5.0)

    shop.admin.apps.put("blog", {})
    return gathered


def names(facts):
    return [each.name for each in facts.tasks[0].workers]


def test_a_broker_that_cannot_be_used_has_no_further_facts(gather):
    facts = gather(worker(), failure="it refuses")
    assert facts == ReviewFacts(broker=facts.broker)


def test_a_task_that_has_not_run_for_a_week_is_not_reviewed(gather):
    facts = gather(accounts=[account(), account("sync", SPAN_S + 60)])
    assert [each.name for each in facts.tasks] == ["mail"]


def test_a_worker_that_reports_no_settings_is_named(gather):
    facts = gather(worker(), silent=[worker(name="w2", model={"group": "other"})])
    assert (names(facts), facts.silent) == (["w1"], ["w2"])


def test_a_task_has_only_the_workers_of_its_app_that_know_it(gather):
    unaware = worker(name="w2")
    unaware = replace(unaware, settings=replace(unaware.settings, tasks={}))
    assert names(gather(worker(), unaware, worker(name="w3", model={"app": "blog"}))) == ["w1"]


def test_the_workers_that_have_begun_a_task_stand_for_it(gather):
    assert names(gather(worker(), worker(name="w2", begun=frozenset({"mail"})))) == ["w2"]


def test_after_a_restart_the_earlier_runs_choose_the_workers(gather):
    second = worker(name="w2")
    node = second.facts.model.node
    ran = TaskSnapshot(
        uuid="a", name="mail", app="shop", at=NOW, state="SUCCESS", worker=node, received_at=NOW
    )
    assert names(gather(worker(), second, runs=[ran])) == ["w2"]


@pytest.mark.parametrize(("events", "unended"), [("received started", 1), ("received", 0)])
def test_only_a_run_that_has_begun_can_lack_its_end(shop, gather, events, unended):
    shop.clock.advance(1)
    shop.hear("a", events, name="mail")
    shop.listeners.deliver(BROKER, WorkerEvent("w1@b1", shop.clock.wall(), online=False))
    assert gather(now=NOW + 9000).tasks[0].unended == unended


def test_the_entries_of_a_beat_are_those_that_it_alone_sends_once(shop, gather):
    application = Application(
        beat_periods_s=(("mail", 60.0), ("twice", 60.0), ("taken", 60.0)),
        single_beat_tasks=("mail", "taken"),
    )
    shop.has_application(application)
    shop.records.apply([replace(schedule(), task="taken")])
    assert gather().beats["shop"] == {"mail": BeatEntry(60.0)}


def test_the_entry_of_a_task_is_its_only_enabled_schedule(shop, gather):
    shop.records.apply(
        [
            replace(schedule("own", every_s=30.0), task="mail"),
            replace(schedule("paused", is_enabled=False), task="mail"),
            schedule("other"),
        ]
    )
    assert gather().tasks[0].entry == BeatEntry(30.0, is_interval=True, schedule="own")
