from collections import Counter

from cyme.brokers.keys import broker_key, heard_at, shares_queues
from cyme.controller.leaders.leader import brokers_in_use, leader_of
from cyme.models.application import Application
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.records import BranchId, Broker, BrokerOptions
from tests.launches import by_spec
from tests.rules import records

BRANCHES = [BranchInfo(id=BranchId(f"b{number}")) for number in range(10)]
KEYS = [f"redis://host{number}:6379/0" for number in range(500)]


def test_all_urls_of_a_broker_have_one_key_and_no_password_is_in_it():
    keys = {
        broker_key(Broker(url))
        for url in (
            "amqp://guest:hush@rabbit//",
            "amqp://other:secret@rabbit:5672/%2F",
            "amqp://rabbit:5672//?password=hush",
        )
    }
    assert keys == {"amqp://rabbit:5672//"}
    assert broker_key(Broker("redis://:hush@r/1")) != broker_key(Broker("redis://:hush@r/2"))
    assert broker_key(Broker("memory://")) == "memory://:/0"
    sockets = [f"redis+socket:///run/{path}" for path in ("a", "b", "a?virtual_host=1")]
    assert [broker_key(Broker(url)) for url in sockets] == [
        "redis+socket:///run/a/0",
        "redis+socket:///run/b/0",
        "redis+socket:///run/a/1",
    ]


def test_a_queue_is_the_same_for_whoever_reaches_its_broker_in_another_way():
    def prefixed(prefix):
        return BrokerOptions(transport=repr({"global_keyprefix": prefix}))

    here = Broker("redis://:a@h/1")
    other_exchange = BrokerOptions(control_exchange="shop")
    assert shares_queues(here, Broker("redis://:b@h:6379/1", other_exchange))
    assert shares_queues(here, Broker(here.url, prefixed("")))
    assert not shares_queues(here, Broker(here.url, prefixed("shop-")))
    assert not shares_queues(here, Broker("redis://:a@h/2"))


def test_branches_that_know_the_same_choose_the_same_collector():
    for key in KEYS:
        assert leader_of(key, BRANCHES) == leader_of(key, reversed(BRANCHES))


def test_brokers_are_spread_over_the_branches():
    shares = Counter(leader_of(key, BRANCHES) for key in KEYS)
    assert set(shares) == {info.id for info in BRANCHES}
    assert max(shares.values()) < 3 * len(KEYS) / len(BRANCHES)


def test_a_branch_that_went_changes_only_the_brokers_that_it_collected():
    gone, *others = BRANCHES
    for key in KEYS:
        before = leader_of(key, BRANCHES)
        if before != gone.id:
            assert leader_of(key, others) == before


def test_branches_that_leave_or_are_gone_do_not_collect():
    states = [BranchState.LEAVING, BranchState.LEFT, BranchState.FAILED]
    away = [BranchInfo(id=BranchId(f"x{state}"), state=state) for state in states]
    suspect = BranchInfo(id=BranchId("s"), state=BranchState.SUSPECT)
    for key in KEYS[:50]:
        assert leader_of(key, [*away, suspect]) == "s"
    assert leader_of(KEYS[0], away) is None


def test_a_branch_with_instances_on_the_broker_goes_before_the_others():
    owners = frozenset({BranchId("b3"), BranchId("b4")})
    for key in KEYS[:50]:
        assert leader_of(key, BRANCHES, owners) in owners
        assert leader_of(key, BRANCHES[:3], owners) == leader_of(key, BRANCHES[:3])


def test_brokers_of_apps_and_of_instances_are_in_use():
    own = Broker("redis://own:6379/0")
    default = Broker("redis://default:6379/0")
    apps = [records.app(), records.app("plain", broker=None)]
    instances = [
        records.instance("w1"),
        records.instance("w2", broker=own),
        records.instance("w3", app="gone"),
    ]

    brokers, owners = brokers_in_use(apps, instances, default)

    assert set(brokers.values()) == {records.BROKER, own, default}
    assert owners == {broker_key(each): frozenset({"b1"}) for each in brokers.values()}


def test_of_several_urls_of_a_broker_all_branches_take_the_one_that_most_use():
    """One app with a wrong password shall not blind the others."""
    wrong, right = Broker("redis://:a@r:6379/0"), Broker("redis://:b@r:6379/0")
    apps = [records.app("x", broker=wrong), records.app("y", broker=right)]
    for users, used in (("", wrong), ("y", right), ("yxx", wrong)):
        instances = [records.instance(f"i{n}", app=app) for n, app in enumerate(users)]
        for each in (apps, apps[::-1]):
            brokers, owners = brokers_in_use(each, instances, right)
            assert list(brokers.values()) == [used]
            assert owners == ({broker_key(used): frozenset({"b1"})} if users else {})


def lookup(spec):
    """Return an application whose name is its ``broker_transport_options``."""
    options = BrokerOptions(transport=spec.celery_app or "{}")
    return Application(broker_options=options) if spec.celery_app else None


def test_applications_with_other_options_use_one_broker_apart():
    apps = [
        records.app("plain"),
        records.app("one", celery_app="{'sep': ':'}"),
        records.app("two", celery_app="{'global_keyprefix': 'x'}"),
        records.app("three", celery_app="{'global_keyprefix': 'x'}"),
    ]
    brokers, _ = brokers_in_use(apps, [], records.BROKER, by_spec(lookup))
    plain, one, two = brokers.values()
    assert {key for key, _ in brokers} == {broker_key(records.BROKER)}
    assert heard_at(plain) == heard_at(one) != heard_at(two)
