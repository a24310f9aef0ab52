"""Events as clients get them: over a real socket, to the byte where that matters."""

import socket
import ssl
import weakref
from contextlib import ExitStack
from datetime import UTC, datetime

import gevent
import pytest
from falcon import testing

from cyme.api.auth import still_welcome
from cyme.api.http import stream_client
from cyme.api.http.server import ConnectionLimits, tls_context
from cyme.api.operations import ApiRequest
from cyme.api.streaming import broadcaster, frames, rows
from cyme.api.streaming.broadcaster import Broadcaster, StreamLimits, StreamListener
from cyme.models.access import Caller, Clearance, Role
from cyme.store.journal.event import Cursor, Event, EventFilter
from cyme.store.journal.subscription import Arrival
from tests.api.branch import BRANCH_ID, OPERATOR, TOKENS, VIEWER
from tests.api.streams import Follower, record, serving
from tests.api.wire import RawClient
from tests.doubles import spy
from tests.waiting import eventually

AS_VIEWER, AS_OPERATOR = (f"Authorization: {each['Authorization']}" for each in (VIEWER, OPERATOR))


def test_a_stream_sends_hello_and_then_what_happens(branch, served):
    record(branch, "before")
    with served.follow() as follower:
        assert (follower.status, follower.headers["content-type"]) == (200, "text/event-stream")
        assert follower.headers["connection"] == "close"
        assert "content-length" not in follower.headers
        hello = follower.frame()
        assert (hello.event, hello.data["branch"]) == ("hello", BRANCH_ID)
        assert hello.data["version"]
        event = branch.journal.record("instance.started", "it answers", instance="w1", pid=7)
        frame = follower.event()
        assert frame.id == event.id
        expected = {"id": event.id, "seq": 2, "branch": BRANCH_ID, "data": {"pid": 7}}
        why = {"kind": "instance.started", "reason": "it answers", "app": None, "instance": "w1"}
        assert (expected | why).items() < frame.data.items()


def test_only_what_is_wanted_is_sent(branch, served):
    with served.follow("/events/?kind=instance.*,x.y&instance=w1,w2&app=shop") as follower:
        for reason, kind, app, instance in (
            ("another instance", "instance.started", "shop", "w3"),
            ("another kind", "queue.created", "shop", "w1"),
            ("another app", "x.y", "web", "w1"),
            ("wanted", "instance.started", "shop", "w1"),
            ("wanted too", "x.y", "shop", "w2"),
        ):
            record(branch, reason, kind=kind, app=app, instance=instance)
        assert follower.reasons(2) == ["wanted", "wanted too"]


def test_what_is_reported_of_tasks_is_sent_to_those_who_want_it(branch, served):
    feed = branch.service.feed
    with served.follow() as plain, served.follow("/events/?tasks=1") as curious:
        eventually(lambda: feed.wants_tasks)
        task = Event(seq=9, at=1.0, kind="task.failed", reason="", branch="b2", data={"uuid": "u"})
        feed.put_task_events([task])
        record(branch, "it happened")
        frame = curious.event()
        assert (frame.id, frame.data["kind"]) == ("", "task.failed")
        assert frame.data["data"] == {"uuid": "u"}
        assert curious.reasons(1) == plain.reasons(1) == ["it happened"]
    eventually(lambda: not feed.wants_tasks)


def test_each_frame_is_made_once_for_all(branch, served, monkeypatch):
    made = []

    def count(event):
        made.append(event.seq)
        return frames.event_frame(event)

    with ExitStack() as stack:
        paths = ["/events/"] * 5 + ["/events/?kind=a.*"] * 5
        followers = [stack.enter_context(served.follow(path)) for path in paths]
        monkeypatch.setattr(broadcaster, "event_frame", count)
        record(branch, "once")
        assert [each.reasons(1) for each in followers] == [["once"]] * 10
    assert made == [1]


def test_asked_for_its_head_it_ends(served):
    with RawClient(served.server.address) as client:
        reply = client.request("HEAD /events/ HTTP/1.1")
        assert (reply.status, reply.headers["content-type"]) == (200, "text/event-stream")
        assert "content-length" not in reply.headers, "a stream has no length, least of all 0"
        assert client.request("HEAD /ping/ HTTP/1.1").headers["content-length"] == "13"


def test_the_past_comes_first_if_it_is_asked_for(branch, served):
    record(branch, *"abcd")
    with served.follow("/events/?limit=2") as follower:
        record(branch, "e")
        assert follower.reasons(3) == ["c", "d", "e"]
    branch.clock.advance(100.0)
    record(branch, "f", "g")
    with served.follow("/events/?since=50") as follower:
        assert follower.reasons(2) == ["f", "g"]
    # As ``date -Iseconds`` prints it: in a query its plus means a blank.
    since = datetime.fromtimestamp(branch.clock.wall() - 50, UTC).isoformat()
    with served.follow(f"/events/?since={since}&limit=1") as follower:
        assert follower.reasons(1) == ["g"]


@pytest.mark.parametrize(
    ("query", "headers"), [("", {"Accept": "application/json"}), ("follow=0", {})]
)
def test_as_a_list_it_is_the_past_alone(branch, query, headers):
    record(branch, *(f"{number}" for number in range(120)))
    for more, shown in (("", 100), ("&limit=&since=", 100), ("&limit=1&kind=a.*", 1)):
        listed = branch.client.get("/events/", query_string=query + more, headers=headers).json
        assert [event["reason"] for event in listed] == [f"{n}" for n in range(120 - shown, 120)]


def test_what_makes_no_sense_is_reported(branch):
    for query in ("kind=Instance", "kind=instance.*.x", "limit=1001", "since=yesterday"):
        reply = branch.client.get("/events/", query_string=query)
        assert (reply.status_code, query.partition("=")[0] in reply.text) == (400, True)


def test_who_comes_back_goes_on_exactly_where_it_was(branch, served):
    first, _ = record(branch, "a", "b")  # nobody listened: the feed does not remember them
    for reason, heard in (("c", ["b", "c"]), ("d", ["b", "c", "d"])):
        with served.follow("/events/", f"Last-Event-ID: {first.id}") as follower:
            record(branch, reason)
            assert follower.reasons(len(heard)) == heard
    for nonsense in ("nonsense", "1.2.3.zz", "x" * 5000):
        with served.follow("/events/", f"Last-Event-ID: {nonsense}") as follower:
            record(branch, "now")
            assert follower.reasons(1) == ["now"]


def test_on_another_branch_it_goes_on_by_time(branch, served):
    record(branch, "long ago")
    branch.clock.advance(60.0)
    record(branch, "just before")
    branch.clock.advance(1.0)
    last = Event(seq=4, at=branch.clock.wall(), kind="a.b", reason="", branch="b2", life=9)
    record(branch, "since then")
    with served.follow("/events/", f"Last-Event-ID: {last.id}") as follower:
        record(branch, "now")
        assert follower.reasons(3) == ["just before", "since then", "now"]


def test_past_and_present_meet_without_a_gap_or_a_repetition(branch, served):
    """While events come all the time, whoever begins to listen gets each of them once."""

    def go_on():
        while True:
            record(branch, "again")
            gevent.sleep(0.001)

    recording = gevent.spawn(go_on)
    resident = served.follow()  # so that there is something under way whenever others come
    reading = gevent.spawn(resident.reasons, 1_000_000)
    try:
        eventually(lambda: branch.journal.cursor.seq > 20)
        last = None
        for number in range(12):
            fields = [f"Last-Event-ID: {last.id}"] if last is not None and number % 2 else []
            with served.follow("/events/?limit=20", *fields) as follower:
                seqs = [follower.event().data["seq"] for _ in range(60)]
                last = follower.event()
            assert seqs == list(range(seqs[0], seqs[0] + 60))
    finally:
        gevent.killall([recording, reading])
        resident.client.socket.close()


def listener_of(**given):
    usual = {"wanted": EventFilter(), "tasks": False, "rows": False, "clearance": Clearance.NONE}
    usual |= {"position": 0, "known": None, "may_listen": bool, "release": bool}
    return StreamListener(**usual | given)


def test_who_is_gone_before_the_first_frame_leaves_nothing_behind(branch):
    streams, released = Broadcaster(branch.service), []
    ours, theirs = socket.socketpair()
    theirs.close()
    listener = listener_of(rows=True, release=lambda: released.append(1))
    streams.offer(listener, b"hello").to(ours)
    assert (released, streams.listeners) == ([1], 0)
    assert (streams._channels, streams._rows._lookers) == ({}, {})
    streams.stop(1.0)


def test_what_was_among_the_past_is_not_sent_again():
    listener = listener_of(position=10, known={"b2": Cursor(1, 5)})
    for branch, seq, position, is_new in (
        ("b1", 9, 11, True),
        ("b1", 9, 10, False),  # it was told when it came
        ("b2", 5, 11, False),  # it was among the past
        ("b2", 6, 11, True),
    ):
        event = Event(seq=seq, at=1.0, kind="a.b", reason="", branch=branch, life=1)
        assert listener.lacks(Arrival(position, event)) is is_new


def test_rows_report_what_changed_and_of_what_is_gone(branch, served, monkeypatch):
    monkeypatch.setattr(rows, "ROWS_S", 0.05)
    branch.client.put("/shop/instances/w0/")
    with served.follow("/events/?rows=1&kind=nothing.at-all") as follower:
        assert follower.rows("vitals")["vitals"]["alerts"] == []
        branch.supervisor.runs("w0")
        frame = follower.frame()
        received = (frame.event, frame.data["name"], frame.data["state"])
        assert received == ("instance", "w0", "running"), "what did not change is not told"
        branch.client.put("/shop/instances/w1/")
        branch.client.put("/shop/queues/q1/")
        received = follower.rows("instance", "app", "queue", "branch")
        assert (received["instance"]["name"], received["app"]["instances"]) == ("w1", ["w0", "w1"])
        assert (received["queue"]["app"], received["queue"]["name"]) == ("shop", "q1")
        branch.members.change(BRANCH_ID, drained=True)
        assert follower.rows("branch")["branch"]["drained"] is True
        branch.client.delete("/shop/instances/w1/")
        branch.client.delete("/shop/queues/q1/")
        received = follower.rows("instance-gone", "queue-gone")
        assert received["instance-gone"] == {"name": "w1"}
        assert received["queue-gone"] == {"app": "shop", "name": "q1"}


def test_rows_hold_no_password_for_those_who_may_not_write(branch, served, monkeypatch):
    monkeypatch.setattr(rows, "ROWS_S", 0.05)
    with (
        served.follow("/events/?rows=1", AS_VIEWER) as viewer,
        served.follow("/events/?rows=1", AS_OPERATOR) as operator,
        served.follow("/events/?rows=1&masked=1", AS_OPERATOR) as page,
    ):
        branch.client.put("/shop/instances/w1/")
        for follower, password in ((viewer, "********"), (operator, "guest"), (page, "********")):
            assert follower.rows("instance")["instance"]["broker"]["password"] == password


def test_a_client_that_declines_the_vitals_gets_ticks(served, monkeypatch):
    monkeypatch.setattr(rows, "ROWS_S", 0.05)
    monkeypatch.setattr(rows, "VITALS_S", 0.1)
    with (
        served.follow("/events/?rows=1&vitals=0") as page,
        served.follow("/events/?rows=1") as other,
    ):
        for follower, name in ((page, "tick"), (other, "vitals")):
            assert {follower.frame().event for _ in range(4)} - {"hello"} == {name}


@pytest.fixture
def narrow(monkeypatch):
    """Have little wait for a client, and send all of it at once."""
    monkeypatch.setattr(broadcaster, "STREAM_BATCH_WINDOW_S", 0.0)
    monkeypatch.setattr(stream_client, "KERNEL_BYTES", 4096)
    monkeypatch.setattr(stream_client, "WAITING_BYTES_MAX", 16 * 1024)


def slow_client(served, context=None):
    """Return a client with little room, which reads nothing but the head of the answer."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    sock.settimeout(10.0)
    sock.connect(served.server.address)
    if context is not None:
        sock = context.wrap_socket(sock, server_hostname="localhost")
    return Follower(RawClient(served.server.address, sock))


@pytest.mark.usefixtures("narrow")
@pytest.mark.parametrize("secured", [False, True])
def test_a_slow_client_learns_how_much_it_lost_and_holds_up_nobody(branch, certificate, secured):
    options = {"tls": tls_context(*certificate)} if secured else {}
    context = ssl.create_default_context(cafile=certificate[0]) if secured else None
    with serving(branch, **options) as served, slow_client(served, context) as slow:
        for number in range(200):
            record(branch, f"{number} " + "x" * 1000)
            gevent.sleep(0.001)
        heard, lost = [], 0
        while not (lost and heard[-1] == "the last"):
            record(branch, "the last")
            frame = slow.frame()
            if frame.event == "dropped":
                lost += frame.data["count"]
            elif not frame.event:
                heard.append(frame.data["reason"].split(" x")[0])
        assert heard[:5] == ["0", "1", "2", "3", "4"], "what it got is whole"
        assert len([each for each in heard if each != "the last"]) + lost >= 200
    eventually(lambda: served.streams.listeners == 0)


def test_a_client_that_goes_or_talks_without_end_is_let_go(served):
    with served.follow() as follower, served.follow("/events/?rows=1"):
        eventually(lambda: served.streams.listeners == 2)
        assert served.server.connections == 0, "no greenlet waits for a stream"
        follower.client.send(b"x" * (stream_client.HEARD_BYTES_MAX + 1))
        assert follower.client.is_closed()
    eventually(lambda: served.streams.listeners == 0)


@pytest.mark.parametrize("role", [None, Role.ADMIN])
def test_it_ends_when_the_token_is_revoked_or_its_role_changes(branch, served, monkeypatch, role):
    monkeypatch.setattr(broadcaster, "STREAM_HEARTBEAT_PERIOD_S", 0.05)
    with served.follow("/events/", AS_VIEWER) as follower:
        assert follower.frame().event == "hello"
        assert follower.client.read_until(b"\n\n") == b":", "it beats while nothing happens"
        monkeypatch.delitem(TOKENS, "cyme_v_viewer")
        if role is not None:
            monkeypatch.setitem(TOKENS, "cyme_v_viewer", Caller(role, "vera"))
        assert follower.client.is_closed()


def test_so_many_may_follow_and_requests_have_their_own_room(branch):
    limits = StreamLimits(total_max=3, per_address_max=2)
    connections = ConnectionLimits(total_max=2)
    with serving(branch, streams=limits, limits=connections) as served, served.follow():
        with served.follow(), RawClient(served.server.address) as client:
            reply = client.request("GET /events/ HTTP/1.1")
            assert (reply.status, "retry-after" in reply.headers) == (503, True)
            assert "127.0.0.1 has reached the limit of 2 streams" in reply.json["detail"]
            assert client.request("GET /ping/ HTTP/1.1").status == 200
        eventually(lambda: served.streams.listeners == 1)
        with served.follow() as follower:
            assert follower.status == 200


def test_streams_end_with_the_branch_and_do_not_hold_it_up(served):
    with served.follow() as follower, served.follow("/events/?rows=1"):
        eventually(lambda: served.streams.listeners == 2)
        with gevent.Timeout(20.0):
            served.server.stop(60.0)
            served.streams.stop(60.0)
        assert follower.client.is_closed()
    assert served.streams.listeners == 0


def test_a_stream_asks_for_the_past_only_if_the_feed_lacks_it(branch, served):
    history = spy(branch.service.feed, "history")
    with served.follow() as first:
        record(branch, "a")
        last = first.event()
        record(branch, "b")
        with served.follow("/events/", f"Last-Event-ID: {last.id}") as second:
            assert second.reasons(1) == ["b"]
    history.assert_not_called()


def test_an_event_of_the_past_is_not_repeated_when_the_socket_is_handed_over(branch, served):
    with served.follow() as resident:
        position = branch.service.feed.position
        known, _ = record(branch, "known", "new")
        resident.reasons(2)
        ours, theirs = socket.socketpair()
        listener = listener_of(
            position=position, known={BRANCH_ID: known.cursor}, may_listen=object
        )
        served.streams.offer(listener, b"HTTP/1.1 200 OK\r\n\r\n").to(ours)
        with Follower(RawClient(None, theirs)) as follower:
            assert follower.reasons(1) == ["new"]


def test_a_listener_that_goes_during_the_check_of_its_token_is_released_once(branch, monkeypatch):
    def leave():
        streams.stop(0.0)
        return False

    monkeypatch.setattr(broadcaster, "STREAM_HEARTBEAT_PERIOD_S", 3600.0)
    streams, released = Broadcaster(branch.service), []
    ours, theirs = socket.socketpair()
    with theirs:
        streams.offer(listener_of(may_listen=leave, release=lambda: released.append(1)), b"a").to(
            ours
        )
        streams._send_heartbeat()
    assert (released, streams.listeners) == ([1], 0)


def test_the_check_of_a_token_does_not_hold_the_connection():
    request = ApiRequest(testing.create_environ(headers=VIEWER))
    request.caller = TOKENS["cyme_v_viewer"]
    request.caller_of = lambda env: TOKENS[env["HTTP_AUTHORIZATION"].split()[1]]
    is_welcome = still_welcome(request)
    connection = weakref.ref(request.env["wsgi.input"])
    del request
    assert (is_welcome(), connection()) == (True, None)
