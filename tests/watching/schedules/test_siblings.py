"""When one candidate of a branch sends the runs of another."""

import gevent
import pytest

from cyme.brokers.schedules.interfaces import LeaseRequest
from cyme.watching.schedules.broker_schedules import SHARED_S, BrokerSchedules
from tests.doubles import stub
from tests.watching.schedules.broker import FakeBroker, FakeLease
from tests.watching.schedules.test_broker_schedules import schedule
from tests.watching.schedules.test_run_sender import BLOG, BROKER, SHOP, Holder


@pytest.fixture
def branch():
    branch = Holder()
    branch.broker.holder = None
    branch.schedules.append(schedule(app="blog"))
    return branch


@pytest.fixture
def candidate(branch):
    def new(apps, broker=branch.broker):
        made = BrokerSchedules(
            BROKER,
            FakeLease(broker),
            branch.parts,
            siblings=lambda: siblings,
            pause_s=lambda: 3600.0,
            is_up_to_date=lambda: True,
            journal=branch.journal,
        )
        made.carry(apps)
        siblings.append(made)
        return made

    siblings = []
    yield new
    for each in siblings:
        each.stop(1.0)


def started(candidate):
    candidate.start()
    gevent.idle()
    return candidate


def step(candidate):
    candidate.wake()
    gevent.idle()


def test_the_due_runs_of_a_sibling_are_sent_in_the_step_that_reads_its_request(branch, candidate):
    host = started(candidate(SHOP))
    branch.clock.advance(1)
    guest = started(candidate(BLOG))
    step(host)
    assert guest.host is host
    assert sorted(name for name, _ in branch.broker.runs) == ["blog/s", "shop/s"]


def test_a_guest_does_not_take_its_host_for_another_cluster(branch, candidate):
    host = started(candidate(SHOP))
    guest = started(candidate(BLOG))
    step(host)
    branch.clock.advance(2 * SHARED_S)
    step(guest)
    assert not guest.has_met_stranger(has_peers=False)


def test_a_sibling_that_has_not_asked_is_not_served(branch, candidate):
    host = started(candidate(SHOP))
    sibling = candidate(BLOG)
    branch.broker.requests.append(LeaseRequest("of another branch"))
    step(host)
    assert sibling.host is None


def test_a_sibling_that_has_got_its_own_lease_since_it_asked_is_not_served(branch, candidate):
    host = started(candidate(SHOP))
    sibling = started(candidate(BLOG, FakeBroker()))
    branch.broker.requests.append(LeaseRequest(sibling.id))
    step(host)
    assert (sibling.is_held, sibling.host) == (True, None)


def test_a_lease_that_is_lost_before_the_first_run_is_not_used_again(candidate):
    alone = candidate(SHOP)
    send = stub(alone.lease, "send", return_value=None)
    started(alone)
    assert not alone.is_held
    assert not any(call.args[1].checkpoints for call in send.call_args_list)
