"""What the stores on Redis make of its answers. The scripts themselves need a real server."""

import json
from collections import defaultdict
from fnmatch import fnmatch
from types import SimpleNamespace

import pytest
import redis
from kombu import Queue
from kombu.transport.redis import Channel

from cyme.worker_protocol.limits import redis as permits
from cyme.worker_protocol.limits import redis_lines, redis_repair
from cyme.worker_protocol.limits.definitions import SHARED, Limit, Line
from cyme.worker_protocol.limits.opening import session_on
from cyme.worker_protocol.limits.session import Outcome, Waiter
from cyme.worker_protocol.sessions import scripts
from cyme.worker_protocol.sessions.identity import Identity, Session
from cyme.worker_protocol.sessions.returns import DEATHS_MAX, ENDED, RETURNED, SILENT
from cyme.worker_protocol.sessions.store import SessionStore
from cyme.worker_protocol.storage import budget
from cyme.worker_protocol.storage.store import Storage
from cyme.worker_protocol.stored_rules import redis as rules
from cyme.worker_protocol.stored_rules.opening import store_on
from tests.doubles import double

ONE = Limit("shop", "pay", at_once=1)
OTHER = Limit("shop", "ship", at_once=1)
LINE = Line(ONE.name, "mail", SHARED)
LINES = permits.list_of(ONE.name)
WORKER = Identity("w1", "box", "boot", "namespace", 7, 7, 100)


class Client:
    """A client whose collections are all sets of bytes.

    Attributes:
        answers: What each script answers; 1 if it is missing.
        ran: Each script that was called, with its keys and arguments.
        asked: The names of the other commands that read.
    """

    def __init__(self):
        self.sets = defaultdict(set)
        self.answers = {}
        self.ran = []
        self.asked = []

    def register_script(self, text):
        def run(keys, arguments=(), _client=None):
            script = text.removeprefix(permits._PRELUDE)
            self.ran.append(SimpleNamespace(script=script, keys=keys, arguments=arguments))
            if isinstance(answer := self.answers.get(script, 1), Exception):
                raise answer
            return answer

        return run

    def runs_of(self, script):
        return [each for each in self.ran if each.script == script]

    def pubsub(self):
        return double(redis.client.PubSub)

    def pipeline(self, **_):
        return Pipeline(self)

    def sadd(self, key, member):
        self.sets[key].add(member.encode())

    def zadd(self, key, scores, nx):
        self.sets[key].update(each.encode() for each in scores)

    def srem(self, key, *members):
        self.sets[key].difference_update(members)

    def smembers(self, key, *_):
        self.asked.append("members")
        return sorted(self.sets[key])

    zrange = hkeys = smembers

    def sscan(self, key, *_, **__):
        return 0, self.smembers(key)

    def zscan_iter(self, key, *_):
        return [(each, 0) for each in self.smembers(key)]

    def scard(self, key):
        return len(self.sets[key])

    llen = scard

    def lindex(self, key, _index):
        return min(self.sets[key], default=None)

    def exists(self, *keys):
        return any(self.sets[key] for key in keys)

    def scan(self, _cursor, pattern, _count):
        self.asked.append("scan")
        return 0, [key.encode() for key, it in self.sets.items() if it and fnmatch(key, pattern)]


class Pipeline:
    def __init__(self, client):
        self._client = client
        self._answers = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        """Each command has run already."""

    def __getattr__(self, name):
        return lambda *it: self._answers.append(getattr(self._client, name)(*it))

    def execute(self):
        answers = self._answers
        self._answers = []
        return answers


@pytest.fixture
def client(monkeypatch):
    client = Client()
    for module in (redis, permits):
        monkeypatch.setattr(module, "Redis", lambda **_: client)
    return client


@pytest.fixture
def connection():
    channel = double(
        Channel,
        global_keyprefix="",
        priority_steps=[0],
        priority=lambda it: it,
        unacked_key="unacked",
        unacked_index_key="index",
        visibility_timeout=3600,
        _get_message_priority=lambda _: 0,
        _q_for_pri=lambda queue, _: queue,
    )
    channel.async_pool = channel.pool = None
    transport = SimpleNamespace(driver_type="redis")
    return SimpleNamespace(default_channel=channel, transport=transport, transport_options={})


@pytest.fixture
def session(client, connection):
    return session_on(connection)


def test_a_busy_server_is_not_taken_for_one_that_hides_subscribers(client, connection):
    client.answers["return is_connected(session)"] = redis.ResponseError("BUSY with a script")
    with pytest.raises(redis.ResponseError, match="BUSY"):
        session_on(connection)


def test_a_spare_permit_is_used_again_without_a_request(session, client):
    permit = session.acquire(ONE, SHARED)
    client.ran.clear()
    assert session.acquire(ONE, SHARED, permit) is permit
    assert client.ran == []


def test_only_the_lines_of_the_given_queues_are_listed(session, client):
    client.sets[LINES] = {b"all mail", b"all sms"}
    assert session.lines(ONE, ["mail"]) == {LINE: 0}


def test_a_task_is_parked_on_a_channel_that_keeps_no_records(session, client):
    channel = SimpleNamespace(ack_emulation=False)
    message = SimpleNamespace(channel=channel, headers={}, _raw={"properties": {}})
    assert session.store([Waiter(ONE, Queue("mail"), SHARED, message)]) == [True]


def test_a_survey_names_only_the_queues_with_lines(session, client):
    client.sets[LINES] = {b"all mail"}
    assert session.survey(ONE, ["mail", "sms"]) == ["mail"]


def test_a_limit_without_lines_costs_one_scan_in_a_period_and_no_other_read(session, client):
    for _ in range(2):
        assert session.survey(ONE, ["mail"]) == []
    assert client.asked == ["scan"]


def test_a_call_that_has_moved_tasks_takes_one_script(session, client):
    client.answers[redis_lines._CALL] = [2, b"FULL"]
    assert session.call(ONE, "mail", 5, ["ann"]) == (2, Outcome.FULL)
    (run,) = client.runs_of(redis_lines._CALL)
    assert LINE.name in run.keys
    assert json.loads(run.arguments[0])["ranks"][0][2] == []


def test_a_repair_counts_own_permits_again_and_drops_those_of_nobody(session, client):
    permit = session.acquire(ONE, SHARED)
    session.acquire(OTHER, SHARED)
    client.sets[permits.SESSIONS] = {session._name.encode()}
    client.sets[ONE.in_use] = {b"dead.1"}
    client.sets[LINES] = {b"all mail"}
    session.repair(ONE, ["mail"])
    assert client.sets[ONE.in_use] == {permit.id.encode()}
    assert client.sets[OTHER.in_use] == set()
    assert client.sets[LINES] == {b"all mail"}


def test_a_line_that_its_list_has_lost_is_found_by_the_tag_of_a_task(session, client):
    line = LINE._replace(label="ann")
    client.sets[line.name] = {json.dumps({"delivery_tag": redis_repair.new_tag(line)}).encode()}
    session.repair(ONE, ["mail"])
    assert client.sets[LINES] == {b"ann mail"}


def test_a_complete_list_of_lines_is_not_read_for_a_repair(session, client):
    client.sets.update({LINES: {b"all mail"}, LINE.name: {b"task"}})
    session.repair(ONE, ["mail"])
    assert client.asked == ["scan"]


@pytest.fixture
def sessions(client, connection):
    """A store in which the session 1 of ``WORKER`` runs a task that has killed other workers."""
    store = SessionStore(connection.default_channel, None)
    properties = {"delivery_info": {}, RETURNED: ["w0", ENDED, 0, DEATHS_MAX - 1]}
    record = json.dumps([{"headers": {}, "properties": properties}, "", "mail"]).encode()
    client.answers[scripts.READ] = [(b"started mail", record)]
    client.sets[store.keys_of(Session(1, WORKER).id).taken] = {b"s:1"}
    return store


def test_earlier_sessions_are_the_others_of_the_same_process(sessions, client):
    own = Session(2, WORKER)
    marks = [Session(1, WORKER), own, Session(1, WORKER._replace(started=1000))]
    client.sets[sessions.keys_of("").marks] = {each.mark.encode() for each in marks}
    assert sessions.earlier_sessions(own) == [Session(1, WORKER)]


def test_a_rejected_message_goes_to_the_end_of_its_queue(sessions, client):
    sessions.settle("s:1", requeue=True)
    (run,) = client.runs_of(scripts.RETURN)
    assert run.arguments[:2] == ["s:1", "LPUSH"]
    assert client.runs_of(scripts.ACKNOWLEDGE) == []


def test_a_refusal_that_passes_is_left_to_the_caller(sessions, client):
    client.answers[scripts.RECORD] = redis.ResponseError("OOM")
    with pytest.raises(redis.ResponseError, match="OOM"):
        sessions.record("s:1", "mail", "mail", "{}")
    assert sessions.refusal is None


def test_a_silent_worker_that_has_renewed_its_mark_keeps_its_tasks(sessions, client):
    client.answers[scripts.CLOSE] = 0
    assert sessions.close_dead(Session(1, WORKER), SILENT) == 0
    assert client.runs_of(scripts.RETURN) == []


def test_a_stopping_worker_keeps_the_tasks_that_it_runs(sessions, client):
    sessions.close_own(Session(1, WORKER), ["s:1"])
    assert client.runs_of(scripts.RETURN) == []


def test_a_task_that_has_killed_too_many_workers_waits_for_the_timeout(sessions, client):
    sessions.close_dead(Session(1, WORKER), ENDED)
    (run,) = client.runs_of(scripts.RETURN)
    assert isinstance(run.arguments[1], float)  # the time of its record, and no push


def storage_with(answers):
    pipeline = double(redis.client.Pipeline, execute=lambda **_: answers)
    pipeline.info.return_value = pipeline.hget.return_value = pipeline
    client = double(redis.Redis, pipeline=lambda **_: pipeline)
    client.eval.return_value = [1, [], []]
    return Storage(client, {})


def test_a_server_that_hides_its_memory_gets_a_cautious_budget_in_one_script():
    storage = storage_with([redis.ResponseError("unknown command"), None, None])
    storage.trim()
    (call,) = storage.client.eval.mock_calls
    assert budget.CAUTIOUS_BYTES in call.args


def test_a_size_that_cannot_be_read_is_an_error():
    with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
        storage_with([{}, redis.ResponseError("WRONGTYPE"), None]).measure()


@pytest.mark.parametrize(("has_reply", "reads"), [(True, 1), (False, 0)])
def test_a_wait_for_rules_ends_with_a_reply_or_an_interruption(
    connection, monkeypatch, clock, has_reply, reads
):
    def can_read(timeout):
        clock.sleep(timeout)
        return has_reply

    line = double(redis.Connection, can_read=can_read)
    line.read_response.return_value = None
    borrowed = double(redis.Redis, connection=line)
    monkeypatch.setattr(rules, "Redis", lambda **_: SimpleNamespace(client=lambda: borrowed))
    began = clock.now
    store_on(connection).wait(60, lambda: not has_reply)
    assert clock.now - began < 1
    assert line.read_response.call_count == reads


def test_room_is_made_until_a_script_has_nothing_left_to_remove():
    storage = storage_with([{}, None, None])
    storage.client.eval.side_effect = [[0, [], []], [0, [], []], [1, [], []]]
    storage.count_result(b"result", 100, 60)
    assert storage.client.eval.call_count == 3
