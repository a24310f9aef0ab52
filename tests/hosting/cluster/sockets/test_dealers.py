import secrets
from urllib.parse import urlsplit

import gevent
import pytest
import zmq

from cyme.base.greenlets.gather import AT_ONCE
from cyme.hosting.cluster.sockets import dealers
from cyme.hosting.cluster.sockets.curve import Keys
from tests.hosting.cluster.sockets.ground import SECRET, free_ports
from tests.proxy import FreezingProxy
from tests.waiting import eventually


def _dealers(branch):
    return branch.links._bound.dealers


def _pinged(caller, called):
    statement = secrets.token_bytes(8)
    caller.links.send(called.links.calls_at, [b"ping", statement])
    eventually(lambda: [b"pong", statement] in caller.inlet.messages)


def test_the_least_recently_used_connection_gives_way(branches, monkeypatch):
    monkeypatch.setattr(dealers, "DEALERS_MAX", 3)
    caller = branches()
    others = [branches() for _ in range(4)]
    for other in others[:3]:
        _pinged(caller, other)
    _pinged(caller, others[0])
    _pinged(caller, others[3])
    kept = {other.links.calls_at for other in (others[0], others[2], others[3])}
    assert _dealers(caller)._dealers.keys() == kept
    _pinged(caller, others[1])
    assert len(_dealers(caller)) == 3


def test_all_branches_answer_that_are_asked_at_once(branches):
    caller = branches()
    others = [branches() for _ in range(AT_ONCE)]
    words = [[b"ping", b"%d" % number] for number, _ in enumerate(others)]
    for other, statement in zip(others, words, strict=True):
        caller.links.send(other.links.calls_at, statement)
    pongs = [[b"pong", statement] for _, statement in words]
    eventually(lambda: all(pong in caller.inlet.messages for pong in pongs), timeout_s=30.0)


def test_what_was_sent_by_a_connection_that_gives_way_arrives(branches, monkeypatch):
    monkeypatch.setattr(dealers, "DEALERS_MAX", 1)
    caller, one, other = branches(), branches(), branches()
    _pinged(caller, one)
    for number in range(100):
        caller.links.send(one.links.calls_at, [b"%d" % number, b"x" * 100_000])
    caller.links.send(other.links.calls_at, [b"the other"])
    eventually(lambda: len(one.inlet.messages) == 101)
    assert one.inlet.messages[-1][0] == b"99"


def test_an_idle_connection_is_closed_and_a_used_one_is_not(branches, monkeypatch):
    monkeypatch.setattr(dealers, "CONNECTION_IDLE_S_MAX", 1.5)
    caller, idle, used = branches(), branches(), branches()
    _pinged(caller, idle)
    _pinged(caller, used)
    link, _ = used.inlet.directed[0]

    def idle_is_closed():
        used.links.reply(link, [b"news"])
        return len(_dealers(caller)) == 1

    eventually(idle_is_closed)
    assert _dealers(caller)._dealers.keys() == {used.links.calls_at}
    _pinged(caller, idle)


def test_a_connection_stays_once_its_first_message_is_sent(branches, monkeypatch):
    caller = branches()
    _pinged(caller, branches())
    monkeypatch.setattr(dealers, "BLOCKED_S_MAX", 0.0)
    _dealers(caller).tend()
    assert len(_dealers(caller)) == 1


def test_nothing_that_was_sent_into_a_break_arrives_after_it(branches, monkeypatch):
    port = free_ports()
    caller, called = branches(), branches(port=port)
    _pinged(caller, called)
    called.links.stop(0.0)
    # The end of the connection is noticed by a thread of ZeroMQ's.
    (dealer,) = _dealers(caller)._dealers.values()
    eventually(lambda: not dealer._option(zmq.EVENTS) & zmq.POLLOUT)
    with monkeypatch.context() as patched:  # a ping must outlast its handshake
        patched.setattr(dealers, "QUEUED_MESSAGE_TTL_S", 0.2)
        for number in range(10):
            caller.links.send(f"tcp://127.0.0.1:{port}", [b"%d" % number])
    eventually(lambda: caller.links.traffic.dropped == 10)
    again = branches(port=port)

    def is_reached():
        caller.links.send(again.links.calls_at, [b"ping", b"fresh"])
        return [b"pong", b"fresh"] in caller.inlet.messages

    eventually(is_reached)
    assert {frames[0] for frames in again.inlet.messages} == {b"ping"}


@pytest.mark.parametrize(("count", "size"), [(1000, 1), (100, 100_000)])
def test_few_messages_wait_the_youngest_of_them(count, size, branches):
    port = free_ports()
    caller = branches()
    for number in range(count):
        caller.links.send(f"tcp://127.0.0.1:{port}", [b"%d" % number, b"x" * size])
    kept = min(dealers.WAITING_MAX, dealers.WAITING_BYTES_MAX // size)
    assert count - kept <= caller.links.traffic.dropped <= count - kept + 1
    called = branches(port=port)
    eventually(lambda: [each[0] for each in called.inlet.messages[-1:]] == [b"%d" % (count - 1)])
    assert len(called.inlet.messages) >= kept - 1


def test_an_answer_finds_its_way_after_a_break_of_the_connection(branches):
    caller, called = branches(), branches()
    proxy = FreezingProxy(called.links.calls_at)
    proxy.start()
    try:
        endpoint = f"tcp://127.0.0.1:{urlsplit(proxy.url).port}"
        caller.links.send(endpoint, [b"a question"])
        link, _ = eventually(lambda: called.inlet.directed)[0]
        proxy.cut()

        def is_back():
            caller.links.send(endpoint, [b"ping", b"1"])
            return [b"pong", b"1"] in caller.inlet.messages

        eventually(is_back)
        called.links.reply(link, [b"the answer"])
        eventually(lambda: [b"the answer"] in caller.inlet.messages)
    finally:
        proxy.stop()


def test_a_peer_that_comes_back_takes_over_its_link(branches, raw_peers, cluster):
    branch = branches()
    keys = Keys.derived(SECRET, cluster)

    def peer():
        made = raw_peers(zmq.DEALER, branch.links.calls_at, routing_id=b"the same")
        return made.with_keys(keys, keys).connect()

    gone, back = peer(), None
    gone.socket.send(b"before")
    eventually(lambda: len(branch.inlet.directed) == 1)
    back = peer()
    back.socket.send(b"after")
    eventually(lambda: len(branch.inlet.directed) == 2)
    links = {link for link, _ in branch.inlet.directed}
    assert len(links) == 1
    branch.links.reply(links.pop(), [b"to whom"])
    eventually(lambda: back.received() == [b"to whom"])


def test_two_names_of_one_branch_do_not_push_each_other_away(branches):
    caller, called = branches(), branches()
    by_name = called.links.calls_at.replace("127.0.0.1", "localhost")
    for number in range(50):
        statement = b"%d" % number
        caller.links.send(called.links.calls_at, [b"ping", b"address " + statement])
        caller.links.send(by_name, [b"ping", b"name " + statement])
        gevent.sleep(0.01)
    eventually(lambda: [b"pong", b"name 49"] in caller.inlet.messages)
    eventually(lambda: [b"pong", b"address 49"] in caller.inlet.messages)
    assert len(caller.inlet.messages) == 100


def test_a_connection_that_cannot_be_opened_costs_its_messages_alone(branches, monkeypatch, caplog):
    caller, called = branches(), branches()

    def no_descriptor_left(*_):
        raise zmq.ZMQError(24)

    with monkeypatch.context() as patched:
        patched.setattr(dealers, "new_socket", no_descriptor_left)
        caller.links.send(called.links.calls_at, [b"lost"])
    assert caller.links.traffic.dropped == 1
    assert "no connection to" in caplog.text
    _pinged(caller, called)
