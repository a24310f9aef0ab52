"""A sender repeats what the broker has not confirmed, and the worker never waits for long."""

from math import inf

import pytest

from cyme.inside.worker.life.lifecycle import Life
from cyme.inside.worker.outbox import sender as module
from cyme.inside.worker.outbox.backlog import LARGE_ITEM_BYTES, Backlog, new_item
from cyme.inside.worker.outbox.outbox import COPY_FIRST_TIMEOUT_S, LAST_ITEMS_TIMEOUT_S, Outbox
from cyme.inside.worker.outbox.sender import LARGE_ITEM_TRIES, STALLED_S, Sender, Trouble
from tests.additions.outbox.routes import Route, run


@pytest.fixture
def route():
    return Route()


@pytest.fixture
def sender(route):
    return Sender("events", Backlog(1_000_000, list), route, Life())


def put(sender, task_id, kind="task-started", size=1, **options):
    item = new_item(kind, task_id, None, size)
    sender.put(item, **options)
    return item


@pytest.fixture
def thread_works_in_pauses(sender, clock, monkeypatch):
    def sleep(seconds):
        clock.now += seconds
        sender.step()

    monkeypatch.setattr(clock, "sleep", sleep)


def test_the_worker_only_starts_one_thread(sender, route, threads):
    for task_id in "ab":
        put(sender, task_id)
    assert (len(threads.started), route.calls) == (1, [])


def test_a_machine_without_a_further_thread_is_asked_again(sender, threads, monkeypatch):
    def refuse(*_):
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patch:
        patch.setattr(threads, "start_new_thread", refuse)
        put(sender, "a")
    put(sender, "b")
    assert len(threads.started) == 1


def test_items_wait_for_the_earliest_that_is_due(sender, route, clock):
    put(sender, "a", delay_s=0.1)
    assert (run(sender, clock, 0.05), route.batches) == (0.05, [])
    put(sender, "b", delay_s=0.1)
    run(sender, clock, 0.06)
    put(sender, "c", delay_s=0.1)
    put(sender, "d")
    run(sender, clock)
    assert route.batches == [["a", "b"], ["c", "d"]]


def test_a_backlog_that_fills_does_not_wait(sender, route, clock):
    put(sender, "a", size=300_000, delay_s=0.1)
    run(sender, clock)
    assert route.batches == [["a"]]


def test_an_idle_route_is_closed_and_opened_again(sender, route, clock):
    put(sender, "a")
    assert run(sender, clock, route.idle_s + 1) == inf
    put(sender, "b")
    run(sender, clock)
    assert route.calls == ["open", "close", "open"]


def test_a_closed_connection_costs_no_item_and_no_warning(sender, route, clock, caplog):
    route.errors = [ConnectionResetError()]
    route.meanwhile = lambda: troubles.append(sender.trouble)
    troubles = []
    put(sender, "a")
    run(sender, clock)
    assert (route.calls, route.batches) == (["open", "drop", "open"], [["a"]])
    assert (set(troubles), caplog.text) == ({Trouble()}, "")


@pytest.mark.parametrize(
    ("error", "cause"), [(PermissionError, "refused"), (OSError, "unreachable")]
)
def test_a_lasting_trouble_is_reported_and_logged_once(sender, route, clock, caplog, error, cause):
    route.errors = [error("no")] * 9
    for task_id in "abc":
        put(sender, task_id)
        run(sender, clock, 10)
    assert sender.trouble == Trouble(cause, words := f"{error.__name__}: no")
    assert len(route.errors) == 1, "the pauses grow"
    run(sender, clock, 20)
    assert (route.batches, sender.trouble) == ([["a", "b", "c"]], Trouble())
    assert caplog.messages == [f"Cyme: the events wait in the worker, and tasks go on: {words}"]


def test_a_broker_that_owes_an_answer_is_a_trouble(sender, route, clock):
    def hang():
        for _ in range(2):
            clock.sleep(STALLED_S * 0.6)
            causes.append(sender.trouble.cause)
        route.is_blocked = True
        causes.append(sender.trouble.cause)

    causes, route.meanwhile = [], hang
    put(sender, "a")
    run(sender, clock)
    assert causes == ["", "unreachable", "blocked"]


def test_the_time_of_an_alarm_does_not_count_as_silence(sender, route, clock):
    def block():
        route.is_blocked = True
        clock.sleep(10 * STALLED_S)
        causes.append(sender.trouble.cause)
        route.is_blocked = False
        for _ in range(2):
            clock.sleep(STALLED_S * 0.6)
            causes.append(sender.trouble.cause)

    causes, route.meanwhile = [], block
    put(sender, "a")
    run(sender, clock)
    assert causes == ["blocked", "", "unreachable"]


def test_the_return_of_the_broker_ends_the_pause(sender, route, clock):
    route.errors = [OSError()] * 6
    put(sender, "a")
    run(sender, clock, 9)
    put(sender, "b")
    assert (run(sender, clock) > 5, route.batches) == (True, [])
    sender.hurry()
    run(sender, clock)
    assert route.batches == [["a", "b"]]


@pytest.mark.parametrize(("size", "is_given_up"), [(LARGE_ITEM_BYTES, True), (1, False)])
def test_only_a_large_item_is_given_up_after_some_tries(sender, route, clock, size, is_given_up):
    route.errors = [PermissionError()] * LARGE_ITEM_TRIES
    put(sender, "a", "task-failed", size)
    put(sender, "b")
    run(sender, clock, 9)
    assert route.batches == [["b"] if is_given_up else ["a", "b"]]
    assert sender.given_up()["task-failed"] == is_given_up


def test_an_item_that_the_route_cannot_send_is_counted(sender, clock):
    put(sender, "a", "unsendable")
    put(sender, "b")
    run(sender, clock)
    assert (sender.given_up(), sender.waiting()) == ({"unsendable": 1}, {})


@pytest.mark.usefixtures("thread_works_in_pauses")
def test_an_ending_worker_sends_its_last_items_and_disconnects(sender, route, clock, caplog):
    route.errors = [ConnectionResetError()]
    put(sender, "a", delay_s=60)
    sender.finish(clock.now + 3)
    assert (route.batches, route.calls[-1], caplog.text) == ([["a"]], "close", "")


@pytest.mark.usefixtures("thread_works_in_pauses")
@pytest.mark.parametrize("is_blocked", [False, True])
def test_an_ending_worker_does_not_wait_for_a_broker_in_trouble(
    sender, route, clock, caplog, is_blocked
):
    route.errors, route.is_blocked = [PermissionError()] * 99, is_blocked
    put(sender, "a")
    began_at = clock.now
    sender.finish(clock.now + 3)
    assert clock.now - began_at < 0.01
    assert "1 of the events have not reached the broker" in caplog.text


def test_all_senders_of_an_ending_worker_share_one_deadline(sender, clock):
    outbox = Outbox()
    outbox.events, outbox.copies = [sender], Sender("copies", Backlog(999, list), Route(), Life())
    put(outbox.events[0], "a")
    put(outbox.copies, "a")
    began_at = clock.now
    outbox.finish()
    assert clock.now - began_at == pytest.approx(LAST_ITEMS_TIMEOUT_S, abs=0.01)


@pytest.mark.parametrize(("last_send_s", "waits_s"), [(0.001, 0.02), (0.08, 0)])
def test_a_caller_waits_only_for_a_quick_broker(sender, route, clock, last_send_s, waits_s):
    route.meanwhile = lambda: clock.sleep(last_send_s)
    put(sender, "a")
    run(sender, clock)
    began_at = clock.now
    sender.wait_for(put(sender, "b"), 0.02)
    assert clock.now - began_at == pytest.approx(waits_s, abs=2 * module.PROGRESS_POLL_S)


@pytest.mark.parametrize(
    ("kind", "failures", "waits_s"),
    [("task-failed", 0, COPY_FIRST_TIMEOUT_S), ("task-failed", 9, 0), ("task-succeeded", 0, 0)],
)
def test_a_failure_waits_for_its_copy_unless_that_is_stuck(
    sender, route, clock, kind, failures, waits_s
):
    outbox = Outbox()
    outbox.copies = sender
    put(sender, "a", "shop.pay")
    if failures:
        route.errors = [OSError()] * failures
        run(sender, clock, 1)
    events = Sender("events", Backlog(999, list), Route(), Life(), outbox.wait_for_copies)
    put(events, "a", kind)
    began_at = clock.now
    events.step()
    assert clock.now - began_at == pytest.approx(waits_s, abs=0.01)
    assert not events.waiting()


def test_the_items_after_a_reconnect_of_the_consumer_take_a_new_connection(sender, route, clock):
    for task_id in "abc":
        put(sender, task_id)
        run(sender, clock)
        if task_id == "a":
            sender.reconnect()
    assert (route.calls, route.batches) == (["open", "drop", "open"], [["a"], ["b"], ["c"]])


def test_a_greenlet_that_a_fork_has_copied_sends_nothing(sender, route, threads, monkeypatch):
    put(sender, "a")
    monkeypatch.setattr(Life, "is_forked", True)
    threads.started[0]()
    assert route.calls == []


def test_a_task_does_not_wait_for_ever_for_an_event_that_is_not_written(sender, clock):
    item = put(sender, "a")
    assert len(clock.pauses_of(lambda: sender.yield_to(item, 0.1), 1000)) < 1000
