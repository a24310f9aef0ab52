"""A listener that is replaced for new settings loses no event unnamed, and takes none twice."""

import gevent
import pytest

from cyme.models.records import Broker
from cyme.watching.collecting import collector
from cyme.watching.history.missing_periods import Reason
from tests.controller.house import BROKER
from tests.doubles import stub
from tests.waiting import eventually
from tests.watching.collecting.collecting import task_event
from tests.watching.history.test_copies import open_town  # noqa: F401 - a fixture

NEW_LOGIN = Broker(BROKER.url.replace("hush", "aaah"))


@pytest.fixture
def town(request, monkeypatch):
    monkeypatch.setattr(collector, "OVERLAP_S", 0.0)
    town = request.getfixturevalue("open_town")()
    town.leader.service.telemetry.collecting.start()
    town.wait(100)
    return town


def change_login(town):
    """Return the sink of the new listener, which has not connected yet."""
    listener_of = stub(town.leader.service.telemetry.collecting, "listener_of")
    town["b1"].admin.apps.put("shop", {"broker": NEW_LOGIN})
    town.gossip()
    eventually(lambda: listener_of.called)
    broker, sink = listener_of.call_args.args
    assert broker.url == NEW_LOGIN.url
    return sink


def run_of(uuid, at_s):
    return [task_event("received", uuid, at_s, name="add"), task_event("succeeded", uuid, at_s)]


def test_the_former_listener_works_until_the_new_one_has_subscribed(town):
    listeners, new = town.leader.listeners, change_login(town)
    before, both, after = run_of("before", 97), run_of("both", 98), run_of("after", 99)
    listeners.deliver(BROKER, *before)
    connecting = gevent.spawn(new.on_connected)
    listeners.deliver(BROKER, *both)
    connecting.get()
    assert not listeners.listening
    new.take([*both, *after])
    town.settle()
    (ledger,) = town.leader.service.telemetry.collecting.ledgers().values()
    assert (town.counts(), ledger.events, town.missing()) == ({3}, 6, [])


@pytest.mark.parametrize("is_refused", [True, False])
def test_the_time_in_which_new_settings_fail_is_named(town, is_refused, monkeypatch):
    if not is_refused:
        monkeypatch.setattr(collector, "HANDOVER_TIMEOUT_S", 0.0)
    new = change_login(town)
    if is_refused:
        new.on_lost("the password is wrong")
    eventually(lambda: not town.leader.service.telemetry.collecting.spans())
    assert not town.leader.listeners.listening
    town.wait(30)
    new.on_connected()
    town.settle()
    assert town.missing() == [(98, 130, Reason.NOT_RECORDED)]
