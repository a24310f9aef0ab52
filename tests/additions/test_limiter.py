"""A limited task starts only with a permit, and waits without being lost or overtaken."""

import random
from types import SimpleNamespace
from unittest.mock import ANY, create_autospec

import pytest
from celery.worker import state
from celery.worker.autoscale import Autoscaler
from celery.worker.request import Request
from kombu import Connection, Exchange, Message, Queue

from cyme.inside.worker.limits import departure, limiter, lines, permits, turns
from cyme.inside.worker.slots import FullPrefetch
from cyme.worker_protocol.limits.definitions import Limit, Limits, Line
from cyme.worker_protocol.limits.session import Call, NotParked, Outcome, Session
from tests.doubles import double, recorder, stub

ONE = Limit("shop", "pay", at_once=1)


class Broker:
    """A ``Session`` with one line.

    Attributes:
        permits: The keys of the permits in use, by their handles.
        called: The ids of the tasks that are on their way back from the line.
        others: The queues of other workers whose tasks wait.
    """

    def __init__(self, channel):
        self.channel, self.permits, self.line, self.called = channel, {}, [], set()
        self.others = []
        self.is_full = False
        self.keep_alive = double(Session).keep_alive
        self.served, self.is_served_by_others, self.has_alarm = set(), False, False

    def acquire(self, limit, key, spare=None):
        self.permits.pop(spare, None)
        has_room = list(self.permits.values()).count(key) < limit.at_once
        return self.register(limit, key) if has_room else None

    def register(self, _limit, key):
        self.permits[handle := object()] = key
        return handle

    def release(self, handle):
        del self.permits[handle]

    def store(self, waiters):
        if self.has_alarm:
            return [None] + [False] * (len(waiters) - 1)
        if self.is_full:
            raise NotParked("OOM")
        for each in waiters:
            self.line.insert(0 if each.is_first else len(self.line), each.message._raw)
        return [True] * len(waiters)

    def survey(self, _limit, _queues):
        return ["celery"] * bool(self.line) + self.others

    def must_yield(self, _waiter, *, is_full):
        return bool(self.line)

    def call(self, limit, queue, most, _ended):
        room = (limit.at_once or 99) - len(self.permits) - len(self.called)
        count = max(0, min(most, room, len(self.line)))
        for _ in range(count):
            self.called.add(self.line[0]["headers"]["id"])
            self.channel._put(queue, self.line.pop(0))
        if not self.line:
            return count, Outcome.EMPTY
        return count, Outcome.MORE if count < room else Outcome.FULL

    def free(self, limit, key, wanted):
        return min(wanted, limit.at_once - list(self.permits.values()).count(key))

    def serve(self, served):
        self.served = set(served)

    def lines(self, limit, _queues):
        return {Line(limit.name, "celery", "all"): len(self.line)}

    def is_served(self, _line):
        return bool(self.served) or self.is_served_by_others

    def give_back(self, _line, queue):
        if self.is_full:
            raise NotParked("OOM")
        if not self.line:
            return 0
        self.channel._put(queue.name, self.line.pop(0))
        return 1

    def has_copy(self, message, _queue):
        return message.headers["id"] == "copied"

    def lacks_deliveries(self, _message):
        return False

    def restore(self, message):
        return Call("", message.headers["id"]) if message.headers["id"] in self.called else None

    def end_call(self, _limit, call):
        self.called.remove(call.id)


class Shop:
    def __init__(self, worker, clock):
        self.worker, self.clock = worker, clock
        self.broker, self.limits, self.timers = Broker(worker.channel), Limits(), []

    def call_after(self, seconds, function):
        self.timers.append((self.clock.now + seconds, function))

    def settle(self):
        """Run the timers that are due, and begin the tasks that have arrived."""
        self.worker.begin()
        while due := [each for each in self.timers if each[0] <= self.clock.now]:
            self.timers.remove(due[0])
            due[0][1]()
            self.worker.read()
            self.worker.begin()

    def wait(self, seconds):
        for _ in range(int(4 * seconds)):
            self.clock.sleep(0.25)
            self.worker.points.gates[0]._permits._check()  # as its thread does
            self.settle()

    def receive(self, ids, *args):
        for uuid in ids:
            self.worker.receive(uuid, *args)
            self.settle()

    def finish(self):
        self.worker.pool.finish()
        self.settle()

    def places(self):
        """Return the ids of the tasks that run, and of those in the line."""
        running = sorted(each.id for each in state.active_requests)
        return "".join(running), "".join(each["headers"]["id"] for each in self.broker.line)


def new_shop(worker, clock, monkeypatch):
    """Return a shop whose worker has not started."""
    shop = Shop(worker, clock)

    def new_session(_connection, _open_another):
        shop.broker.permits.clear()
        return shop.broker

    for module in (limiter, lines, permits):
        monkeypatch.setattr(module, "time", clock)
    for name in ("new_connection", "connect", "drop"):
        monkeypatch.setattr(permits, name, recorder(getattr(permits, name)))
    monkeypatch.setattr(permits, "session_on", new_session)
    monkeypatch.setattr(permits.Permits, "start", create_autospec(permits.Permits.start))
    monkeypatch.setattr(lines, "random", double(random, uniform=max))
    monkeypatch.setattr(limiter, "session_class", lambda _: shop.broker)
    monkeypatch.setattr(limiter, "new_alarm", recorder(limiter.new_alarm))
    monkeypatch.setattr(limiter, "BROKER_KINDS", ["memory"])
    worker.timer.call_after = shop.call_after
    return shop


@pytest.fixture
def shop(worker, clock, monkeypatch):
    """A worker with two slots, whose app runs one task at a time."""
    shop = new_shop(worker, clock, monkeypatch)
    worker.cyme_rules = SimpleNamespace(limits=shop.limits)
    worker.start(limiter.install)
    shop.limits.replace([ONE])
    shop.wait(3)
    return shop


def test_waiting_tasks_run_once_in_their_order_and_without_a_pause(shop, worker):
    shop.receive("abc")
    assert (shop.places(), worker.unacknowledged()) == (("a", "bc"), [])
    assert [each["uuid"] for each in worker.events.of(limiter.PARKED_EVENT)] == ["b"]
    for places in ("b", "c"), ("c", ""), ("", ""):
        shop.finish()
        assert shop.places() == places
    shop.wait(1)
    assert (worker.ran, worker.queued(), shop.broker.permits) == (list("abc"), [], {})


def test_each_value_has_its_own_permits(shop, caplog):
    shop.limits.replace([ONE._replace(per="outcome")])
    shop.receive("a", "anna")
    shop.receive("bc", "bert")
    assert (shop.places(), "has no argument" in caplog.text) == (("ab", "c"), False)


@pytest.mark.parametrize(("run_s", "spares"), [(0.1, 1), (0.3, 0)])
def test_a_fresh_permit_serves_the_next_task(shop, clock, run_s, spares):
    shop.receive("a")
    clock.sleep(run_s)
    shop.finish()
    assert len(shop.broker.permits) == spares
    shop.receive("bc")
    assert shop.places() == ("b", "c")


def test_a_new_limit_counts_the_tasks_that_run_already(shop):
    shop.limits.replace([])
    shop.wait(1)
    shop.receive("a")
    shop.limits.replace([ONE])
    shop.receive("b")
    shop.wait(5)
    assert (shop.places(), len(shop.broker.permits)) == (("a", "b"), 1)


def test_a_changed_limit_counts_a_running_task_once(shop):
    shop.receive("a", "anna")
    shop.limits.replace([ONE._replace(per="outcome")])
    shop.wait(1)
    shop.receive("b", "anna")
    assert (shop.places(), len(shop.broker.permits)) == (("a", "b"), 1)


def test_a_new_session_grants_nothing_until_the_others_have_counted_their_tasks(shop, caplog):
    shop.broker.keep_alive.side_effect = ConnectionError
    shop.wait(0.5)
    shop.broker.keep_alive.side_effect = None
    shop.receive("a")
    shop.wait(permits.NEW_SESSION_DELAY_S - 0.25)
    assert (shop.places(), caplog.text.count("can count them again")) == (("", "a"), 2)
    shop.wait(0.5)
    assert shop.places() == ("a", "")


def test_messages_that_cannot_be_parked_stay_and_make_room_for_others(shop, worker, caplog):
    shop.broker.is_full, qos = True, worker.consumer.qos
    shop.receive("abc")
    shop.wait(1)
    assert (worker.unacknowledged(), qos.method_calls) == (["b", "c"], [])
    shop.wait(limiter.STUCK_S)
    shop.broker.is_full = False
    shop.wait(1)
    assert (shop.places(), worker.unacknowledged()) == (("a", "bc"), [])
    qos.increment_eventually.assert_called_once_with(2)
    qos.decrement_eventually.assert_called_once_with(2)
    assert caplog.text.count("OOM") == 1


def test_a_message_that_cannot_be_parked_starts_when_its_limit_has_room(shop, worker):
    shop.broker.is_full = True
    shop.receive("abc")
    for running in "bc":
        shop.finish()
        assert shop.places() == (running, "")
    shop.finish()
    assert (worker.ran, worker.unacknowledged()) == (list("abc"), [])


def test_a_message_that_the_broker_may_still_store_does_not_start(shop, worker):
    shop.broker.has_alarm = True
    shop.receive("abc")
    shop.finish()
    shop.finish()
    shop.wait(1)
    assert (worker.ran, worker.unacknowledged()) == (list("ac"), ["b"])


@pytest.fixture
def leave(shop, gate, monkeypatch):
    """Stop a worker that runs one task while two wait, and return the tasks left in the line."""
    monkeypatch.setattr(departure, "pause", recorder(departure.pause))
    monkeypatch.setattr(departure, "open_session", lambda _: (shop.broker, double(Connection)))
    shop.receive("abc")
    assert shop.broker.served == {(ONE.name, "celery")}

    def leave():
        gate.stop()
        gate.begin_departure(None)
        gate.finish_departure()
        assert len(shop.broker.permits) == 1
        return shop.places()[1]

    return leave


def test_the_last_worker_gives_the_waiting_tasks_back(leave, worker):
    assert (leave(), worker.queued()) == ("", ["b", "c"])


def test_paused_calls_stay_in_their_line(leave, shop):
    shop.limits.replace([ONE.at_zero()])
    assert leave() == "bc"


def test_a_line_stays_while_another_worker_serves_it(leave, shop):
    shop.broker.is_served_by_others = True
    assert leave() == "bc"


def test_tasks_that_cannot_be_given_back_are_logged(leave, shop, caplog):
    shop.broker.is_full = True
    assert (leave(), "limit of pay may stay outside their queue: OOM" in caplog.text) == (
        "bc",
        True,
    )


def test_a_removed_limit_is_forgotten_only_after_its_line_is_empty(shop, clock):
    shop.receive("abcd")
    shop.limits.replace([Limit("shop", "pay")])
    for places in ("ab", "cd"), ("cd", ""):
        shop.wait(1)
        assert (shop.places(), len(shop.limits.read())) == (places, 1)
        clock.sleep(limiter.RETIRE_S)
        shop.wait(1)
        shop.finish()
    assert shop.limits.read() == {}


def test_a_revoked_task_leaves_its_turn_to_the_next(shop):
    shop.receive("abc")
    state.revoked.add("b")
    shop.finish()
    assert shop.places() == ("c", "")


@pytest.mark.parametrize(("idle_s", "within_s"), [(0, 0.5), (20, lines.IDLE_SURVEY_PERIOD_S)])
def test_a_task_that_another_worker_has_parked_is_found(shop, worker, idle_s, within_s):
    shop.wait(idle_s)
    worker.app.send_task("pay", task_id="a", connection=worker.connection)
    shop.broker.line.append(worker.channel._get("celery"))
    shop.wait(within_s + 0.25)
    assert shop.places() == ("a", "")


@pytest.mark.parametrize(("is_stopping", "line"), [(True, "b"), (False, "")])
def test_only_a_worker_that_ends_parks_its_last_messages(shop, worker, is_stopping, line):
    shop.receive("a")
    worker.receive("b")
    worker.begin()
    worker.points.life.is_stopping = is_stopping
    worker.points.gates[0].stop()
    shop.wait(1)
    assert (shop.places(), shop.timers) == (("a", line), [])


def test_a_task_that_celery_has_forgotten_keeps_its_permit_for_a_while(shop):
    shop.receive("ab")
    state.active_requests.clear()
    shop.wait(limiter.SESSION_TIMEOUT_S)
    assert shop.places() == ("", "b")
    shop.wait(3)
    assert shop.places() == ("b", "")


def test_a_worker_stands_back_for_the_tasks_of_other_queues(shop):
    shop.broker.others = ["mail"]
    shop.receive("ab")
    shop.wait(1)
    shop.finish()
    assert (shop.places(), shop.broker.permits) == (("", "b"), {})
    shop.wait(turns.BACK_S)
    assert shop.places() == ("b", "")


@pytest.mark.parametrize(("is_own", "places"), [(True, ("ab", "")), (False, ("a", "b"))])
def test_a_broadcast_to_this_worker_alone_never_waits(shop, worker, is_own, places):
    for uuid in "ab":
        worker.receive(uuid)
    worker.app.amqp.queues["celery"] = Queue(
        "celery", Exchange("all", "fanout"), auto_delete=is_own
    )
    shop.settle()
    assert shop.places() == places


@pytest.fixture
def gate(shop, worker):
    return worker.points.gates[0]


@pytest.mark.parametrize(("limits", "applies"), [([ONE], 1), ([Limit("shop", "pay")], 0), ([], 0)])
def test_only_a_limit_delays_the_first_connect_and_keeps_tasks_out_of_a_full_pool(
    shop, worker, monkeypatch, limits, applies
):
    monkeypatch.setattr(
        permits.Permits, "await_grants", waits := create_autospec(permits.Permits.await_grants)
    )
    monkeypatch.setattr(limiter, "new_alarm", pipes := recorder(limiter.new_alarm))
    shop.limits.replace(limits)
    gate = limiter.Limiter(worker.app, shop.limits, worker.points.life, {})
    assert gate.on_message(worker.consumer, double(Message)) is False
    for _ in range(2):
        gate.start(worker.consumer)
        gate.stop()
        assert (waits.call_count, pipes.call_count) == (applies, 1)
    assert gate.needs_free_process(double(Request, task=worker.app.tasks["pay"])) == applies


def test_a_called_message_with_too_few_deliveries_passes_its_queue_again(shop, worker):
    stub(shop.broker, "lacks_deliveries", side_effect=[True, False])
    worker.receive("a")
    assert (len(worker.waiting), shop.broker.lacks_deliveries.call_count) == (1, 2)


def test_the_original_of_an_interrupted_move_does_not_run(shop, worker):
    worker.app.send_task("pay", task_id="copied", connection=worker.connection)
    worker.channel._queue_for("celery").queue[0]["properties"]["delivery_info"]["redelivered"] = 1
    shop.receive("a")
    assert (shop.places(), worker.unacknowledged()) == (("a", ""), [])


@pytest.mark.parametrize("task", ["pay", ["no name"]])
def test_an_unreadable_message_is_left_to_celery(shop, worker, gate, task):
    shop.receive("ab")
    message = double(Message, headers={"id": "c", "task": task}, payload=None, delivery_info={})
    assert gate.on_message(worker.consumer, message) is False


def test_a_countdown_passes_before_its_task_joins_the_line(shop, worker):
    shop.receive("ab")
    worker.receive("c", countdown=60)
    shop.settle()
    assert (shop.places(), worker.unacknowledged()) == (("a", "b"), ["c"])


def test_a_new_task_of_a_removed_limit_does_not_wait(shop):
    shop.receive("ab")
    shop.limits.replace([Limit("shop", "pay")])
    shop.receive("c")
    assert shop.places() == ("ac", "b")


@pytest.mark.parametrize(
    ("strategy", "queues", "in_order"),
    [("round_robin", "ba", False), ("priority", "ba", True), ("sorted", "ab", True)],
)
def test_tasks_are_called_in_the_applications_order_of_queues(
    shop, worker, monkeypatch, strategy, queues, in_order
):
    monkeypatch.setattr(lines.Lines, "call", call := create_autospec(lines.Lines.call))
    worker.channel.queue_order_strategy = strategy
    worker.consumer.task_consumer.queues = [Queue("b"), Queue("a")]
    shop.wait(0.25)
    call.assert_called_once_with(ANY, {ONE.name: ONE}, list(queues), 2, in_order=in_order)


def test_a_full_pool_calls_one_task_for_each_that_ends(shop, worker, gate):
    shop.receive("ab")
    worker.autoscaler = double(Autoscaler, max_concurrency=0)
    call = stub(shop.broker, "call", return_value=(0, Outcome.MORE))
    shop.wait(0.25)
    gate.on_slot_free()
    gate.on_slot_free()
    shop.wait(0.25)
    shop.wait(0.25)
    assert [each.args[2] for each in call.call_args_list] == [0, 2, 0]


def test_the_rounds_are_most_frequent_while_a_task_waits(shop, clock):
    def pause_s():
        shop.wait(0.25)
        return pytest.approx(shop.timers[0][0] - clock.now)

    assert pause_s() == limiter.IDLE_PERIOD_S
    shop.receive("ab")
    assert pause_s() == lines.ROOM_POLL_S
    shop.limits.replace([])
    assert (pause_s(), pause_s()) == (limiter.IDLE_PERIOD_S, limiter.UNLIMITED_S)


def test_the_broker_learns_of_each_change_of_the_prefetch_count_at_once(shop, worker):
    consumer = worker.consumer
    consumer.__class__ = type("Consumer", (type(consumer), FullPrefetch), {})
    consumer.apply_prefetch = consumer.qos.update
    shop.broker.is_full = True
    shop.receive("ab")
    shop.wait(limiter.STUCK_S + 1)
    shop.broker.is_full = False
    shop.wait(1)
    assert [(name, *args) for name, args, _ in consumer.qos.method_calls] == [
        ("increment_eventually", 1),
        ("update",),
        ("decrement_eventually", 1),
        ("update",),
    ]


@pytest.mark.parametrize(("has_processes", "places"), [(True, ("b", "")), (False, ("", "b"))])
def test_a_task_that_no_process_has_accepted_loses_its_permit_when_celery_drops_it(
    shop, worker, has_processes, places
):
    shop.receive("ab")
    worker.pool.uses_semaphore = has_processes
    state.active_requests.pop().time_start = None
    shop.wait(2)
    assert shop.places() == places


def test_a_limit_for_an_argument_that_the_task_lacks_is_logged_once(shop, worker, caplog):
    @worker.app.task(name="mail", shared=False, lazy=False)
    def mail(address):
        """It has no argument ``user``."""

    shop.limits.replace(ONE._replace(task=name, per="user") for name in ("mail", "pay", "unknown"))
    shop.wait(1)
    assert caplog.messages == [
        "The task mail has no argument 'user', so all its calls share one limit"
    ]


def test_a_limit_in_force_stays_however_long_no_task_waits(shop, clock):
    clock.sleep(limiter.RETIRE_S + 1)
    shop.wait(1)
    assert shop.limits.read() == {"pay": ONE}
