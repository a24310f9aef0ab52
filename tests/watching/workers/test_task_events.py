"""Who switches the task events of watched workers on, and what the history says of an alarm."""

import pytest

from cyme.brokers.keys import broker_key
from cyme.models.records import Broker
from cyme.models.running_workers import Namesakes, WorkerProfile
from tests.controller.house import BROKER
from tests.watching.workers.fleet import NODE, Fleet

RABBITMQ = Broker("amqp://127.0.0.1:1//")


@pytest.fixture
def watch():
    fleets = []

    def start(broker, **parts):
        fleets.append(Fleet("watched", default_broker=broker, **parts))
        fleets[-1].answers(queues=("orders",), uptime_s=30.0)
        return fleets[-1]

    yield start
    for each in fleets:
        each.stop()


def commands_of(fleet):
    """Return how often the switch, a survey and a broadcast have switched events on."""
    broadcasts = fleet.controls.calls.count(("enable_events", "{}"))
    return fleet.event_switch.turns, fleet.surveys.enablings, broadcasts


@pytest.mark.parametrize(
    ("broker", "are_wanted", "commands"),
    [
        (RABBITMQ, True, (3, 0, 0)),
        (BROKER, True, (0, 1, 1)),
        (RABBITMQ, False, (0, 0, 0)),
        (BROKER, False, (0, 0, 0)),
    ],
)
def test_only_the_switch_sends_the_command_to_a_broker_with_alarms(
    watch, broker, are_wanted, commands
):
    fleet = watch(broker, starts_with_events=are_wanted)
    fleet.service.watching.step()
    assert (commands_of(fleet), list(fleet.listed())) == (commands, [NODE])


def test_a_watch_switches_events_on_at_its_start_and_does_not_wait_for_a_survey(watch):
    fleet = watch(RABBITMQ)
    fleet.service.watching.keep_app()
    fleet.service.watching.keep_app()
    assert (commands_of(fleet), fleet.surveys.pings) == ((1, 0, 0), 0)


def test_the_switch_learns_the_age_of_a_worker_that_has_its_name_alone(watch):
    fleet = watch(RABBITMQ)
    profiles = dict.fromkeys(("one@h", "two@h"), WorkerProfile(uptime_s=30.0))
    events = fleet.service.areas.reporting.watched_events
    events.note_survey(RABBITMQ, profiles, {"two@h": Namesakes(listeners=2)}, 2.0)
    switch = fleet.event_switch
    assert (switch.ages_s, switch.namesakes) == ({"one@h": 33.0}, {"one@h": 1, "two@h": 2})


def test_the_history_names_the_period_of_an_alarm(watch):
    fleet = watch(RABBITMQ)
    fleet.service.watching.keep_app()
    collecting = fleet.service.telemetry.collecting
    collecting.judge()
    since = fleet.clock.wall()
    for _ in range(3):
        fleet.clock.advance(10.0)
        fleet.event_switch.followers[0](RABBITMQ, {NODE}, since)
    [period] = fleet.service.telemetry.history.drops.since(0.0)
    assert (period.reason, period.since, period.until) == ("broker-alarm", since - 2, since + 30)
    assert collecting.sink_of(broker_key(RABBITMQ)).ledger.ends_missed_at == since + 30
