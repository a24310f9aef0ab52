"""Two branches agree on the lease of a broker that cannot store one."""

from types import SimpleNamespace

import pytest

from cyme.brokers.schedules.interfaces import LeaseRequest, Outgoing
from cyme.errors import BrokerUnavailable, OwnerUnreachable
from cyme.models.branches import BranchInfo
from cyme.models.moments import Moments
from cyme.models.prepared_tasks import PreparedTask
from cyme.models.records import PLAIN, BranchId, Broker
from cyme.peers.peers import Peers
from cyme.watching.schedules.cluster_lease import ClusterLeases
from tests.support import FakeClock, FakeMembers

REQUEST = LeaseRequest("candidate")
SENT = Moments({"shop": 100.0})
TEXTS = dict.fromkeys(("exchange", "exchange_type", "routing_key", "content_type"), "")
RUN = Outgoing(PreparedTask(**TEXTS, content_encoding="", headers={"id": "r1"}, body=b""), PLAIN)


class Cluster:
    def __init__(self, directory):
        self.directory, self.published, self.away, self.is_down = directory, [], set(), False
        self.leases = {name: self.lease_of(name) for name in ("b1", "b2")}
        lease = self.leases["b1"]
        self.first, self.second = map(self.leases.get, lease.leases.peers.ranking(lease.key))

    def lease_of(self, name):
        names = sorted(("b1", "b2"), key=name.__ne__)
        members = FakeMembers(*(BranchInfo(id=BranchId(each)) for each in names))
        members.answer = self.answer
        relay = SimpleNamespace(at_broker=self.at_broker)
        leases = ClusterLeases(self.directory / name, Peers(members, name), relay, FakeClock())
        leases.load()
        leases.peers.serve(leases)
        return leases.lease_of(Broker("sqs://"))

    def answer(self, branch, call, arguments):
        if self.leases[branch] in self.away:
            raise OwnerUnreachable("It is away.")
        return self.leases[branch].leases.peers.perform(call, arguments, timeout_s=1.0)

    def at_broker(self, _broker, _action, messages, *, timeout_s):
        if self.is_down:
            raise BrokerUnavailable("It is down.")
        self.published += [each["headers"]["id"] for each in messages]
        return [""] * len(messages)


@pytest.fixture
def cluster(tmp_path):
    return Cluster(tmp_path)


def test_the_first_branch_takes_the_lease_and_the_moments_from_the_second(cluster):
    assert cluster.second.take(REQUEST) == Moments()
    assert cluster.second.send([RUN], SENT) == {}
    assert cluster.first.take(REQUEST) == SENT
    assert cluster.second.send([RUN], Moments({"shop": 200.0})) is None
    assert cluster.second.take(REQUEST) is None
    assert cluster.published == ["r1"]


def test_the_moments_outlive_their_holder_on_the_next_branch_and_in_a_file(cluster):
    cluster.first.take(REQUEST)
    cluster.first.send([RUN], SENT)
    cluster.away.add(cluster.first)
    assert cluster.second.take(REQUEST) == SENT
    assert cluster.lease_of(cluster.first.leases.peers.here).leases.moments == SENT


def test_runs_stay_due_during_an_outage(cluster):
    cluster.first.take(REQUEST)
    cluster.is_down = True
    with pytest.raises(BrokerUnavailable):
        cluster.first.send([RUN], SENT)
    cluster.is_down = False
    assert cluster.first.take(REQUEST) == Moments()


def test_nobody_gets_the_lease_during_an_outage(cluster):
    cluster.is_down = True
    with pytest.raises(BrokerUnavailable):
        cluster.first.take(REQUEST)
    assert not cluster.first.is_held


def test_the_holder_does_not_count_as_one_of_the_copies(cluster, monkeypatch):
    monkeypatch.setattr("cyme.watching.schedules.cluster_lease.COPIES", 1)
    cluster.first.take(REQUEST)
    cluster.first.send([RUN], SENT)
    assert cluster.second.leases.moments == SENT
