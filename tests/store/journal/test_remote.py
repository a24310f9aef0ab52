"""The polls of other branches end with their branch, and only a few wait at a time."""

import gevent
from gevent.event import Event as Signalled

from cyme.peers.peers import Peers
from cyme.store.journal import remote
from cyme.store.journal.journal_calls import JournalCalls
from cyme.store.journal.remote import EventPulling, Pullers
from tests.doubles import double
from tests.support import FakeClock
from tests.waiting import eventually


def test_the_poll_of_a_branch_ends_when_it_is_gone_and_restarts_when_it_returns():
    polls = []

    def pull(_branch):
        polls.append(gevent.getcurrent())
        Signalled().wait()

    pullers = Pullers(pull, "events")
    for branches in ({"b2"}, set(), {"b2"}):
        pullers.pull_from(branches)
        gevent.idle()
    ended = [each.dead for each in polls]
    pullers.stop(5.0)
    assert ended == [True, False]


def test_only_a_few_polls_wait_at_a_time(monkeypatch):
    monkeypatch.setattr(remote, "WAITING_CALLS_MAX", 2)
    peers = double(Peers, **{"others.return_value": ["b2", "b3", "b4"]})
    peers.ask.side_effect = lambda *_, **__: Signalled().wait()
    pulling = EventPulling(peers, double(JournalCalls), FakeClock(), lambda _event: None)
    pulling.start()
    eventually(lambda: peers.ask.call_count >= 2)
    gevent.idle()
    waiting = peers.ask.call_count
    pulling.stop(5.0)
    assert waiting == 2
