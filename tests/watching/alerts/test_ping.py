"""A URL is pinged only while the branch could send an alert."""

import pytest

from cyme.branch.alerting import ping_of
from cyme.watching.alerts.loop import STALLED_AFTER_S
from cyme.watching.alerts.ping import PING_PERIOD_S, RETRY_PERIOD_S
from tests.alert_targets import alert_target
from tests.watching.alerts.lookout import Lookout


@pytest.fixture
def target():
    with alert_target() as served:
        yield served


def test_the_pings_stop_while_the_broker_is_lost(target, caplog):
    lookout = Lookout(branches=1)
    ping = ping_of(f"{target.url}/secret-id", lookout.watch.obstacle)
    ping.send()
    assert [(each.method, each.path) for each in target.sent] == [("GET", "/secret-id")]

    lookout.lose_broker()
    lookout.wait(30)
    ping.send()
    ping.send()
    assert len(target.sent) == 1
    assert caplog.text.count("gets no ping: the alert broker-lost is firing") == 1
    assert "secret-id" not in caplog.text

    lookout.views = []
    lookout.wait(10)
    ping.send()
    assert len(target.sent) == 2


def test_the_pings_stop_with_the_checks():
    lookout = Lookout(branches=1)
    lookout.house.clock.advance(STALLED_AFTER_S + 1)
    assert lookout.watch.obstacle() == "the checks for alerts have stopped"
    lookout.watch.poll()
    assert lookout.watch.obstacle() == ""


def test_a_refused_ping_is_logged(target, caplog):
    target.answers.append((404, {}))
    ping_of(target.url, lambda: "").send()
    assert "gets no ping: it answers 404" in caplog.text


def test_a_failing_ping_stays_below_five_a_minute():
    assert PING_PERIOD_S / RETRY_PERIOD_S < 5
