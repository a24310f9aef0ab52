"""The comparison of a worker's events with its own count of started tasks."""

import random
from collections import deque

import pytest

from cyme.models.inspection import OutboxReport, OwnCount
from cyme.models.task_events import FAILED, SENT, STARTED, TaskEvent, WorkerEvent
from cyme.watching.history.missing_periods import IN_FLIGHT_S, Reason, Span, within
from cyme.watching.ledger.heard_workers import WORKER_KEPT_S
from cyme.watching.ledger.reconciliation import workers as reconciled_workers
from cyme.watching.ledger.reconciliation.balance import CONFIRM_S, DOUBT_S
from cyme.watching.ledger.reconciliation.losses import OPEN_S, SILENT_OPEN_S
from cyme.watching.ledger.reconciliation.worker import Sends, Shortfall
from cyme.watching.ledger.reconciliation.workers import ENDED_S, VANISHED_S, Reconciliation

NODE = "w1@pod"


class Worker:
    """A worker that starts at second 100, and a branch that has listened since second 0."""

    def __init__(self):
        self.now = 100.0
        self.accounts = Reconciliation()
        self.accounts.begin(0.0)
        self.on_the_way = deque()
        self._losses = []
        self.restart()

    def restart(self):
        self.began_at = self.now
        self.count = 0
        self.clock = 0

    def start(self, tasks=1, *, fate="arrive"):
        for _ in range(tasks):
            self.count += 1
            self.clock += 1
            if fate != "vanish":
                event = TaskEvent(STARTED, "u", NODE, self.now, pid=1, clock=self.clock)
                self.on_the_way.append(event)
        if fate == "arrive":
            self.deliver()

    def deliver(self):
        self.accounts.take(self.on_the_way, self.now)
        self.on_the_way.clear()

    def beat(self, after_s=0.0, **more):
        self.now += after_s
        self.clock += 1
        figures = {"pid": 1, "started": self.count, "clock": self.clock, **more}
        self.accounts.take([WorkerEvent(NODE, self.now, online=True, **figures)], self.now)

    def own_count(self, **more):
        uptime_s = self.now - self.began_at
        return OwnCount(count=self.count, pid=1, clock=self.clock, uptime_s=uptime_s, **more)

    def answer(self, after_s=0.0, sends=Sends.FROM_START, **more):
        self.now += after_s
        self.accounts.take_answer(NODE, self.own_count(**more), sends, self.now)

    def report(self, after_s=0.0, **fields):
        self.answer(after_s, outbox=OutboxReport(**fields))

    def wait(self, duration_s):
        self.now += duration_s
        self.accounts.expire(self.now)

    @property
    def periods(self):
        self._losses += self.accounts.pop_losses()
        return within(self._losses, 0.0, self.now)

    @property
    def shortfall(self):
        return self.accounts.shortfalls(self.now)[NODE]

    @property
    def is_well(self):
        return not self.periods and self.shortfall.since is None and not self.shortfall.doubted


@pytest.fixture
def worker():
    return Worker()


def lost(since, until):
    return Span(since - IN_FLIGHT_S, until, Reason.EVENTS_LOST)


def test_a_deficit_is_a_doubt_and_then_a_loss(worker):
    worker.start(3)
    worker.answer(10)
    worker.start(30, fate="vanish")
    worker.answer(10)
    assert worker.is_well
    worker.wait(2 * DOUBT_S)
    assert (worker.shortfall.doubted, worker.periods) == (30, [])
    assert worker.accounts.has_overdue(DOUBT_S, worker.now)
    assert not worker.accounts.has_overdue(0.0, worker.now, since=worker.now - DOUBT_S)
    worker.answer(CONFIRM_S)
    assert worker.shortfall == Shortfall(since=110 - IN_FLIGHT_S, lost=30, is_silent=True)
    assert worker.periods == [lost(110, worker.now)]


def test_a_gap_lasts_while_nothing_arrives_and_ends_soon_after_an_event(worker):
    worker.start(5, fate="vanish")
    worker.answer(1)
    worker.answer(CONFIRM_S)
    worker.answer(2 * OPEN_S)
    assert (worker.shortfall.lost, worker.periods) == (5, [lost(100, worker.now)])
    ended_at = worker.now
    worker.accounts.take([TaskEvent(FAILED, "u", NODE, worker.now, pid=1)], worker.now)
    worker.answer(1)
    assert (worker.shortfall.since, worker.periods) == (None, [lost(100, ended_at)])


def test_the_gap_of_a_worker_that_stays_idle_and_silent_has_an_end(worker):
    worker.start(5, fate="vanish")
    worker.answer(1)
    worker.answer(CONFIRM_S)
    worker.answer(SILENT_OPEN_S)
    assert worker.shortfall.since is None


def test_heartbeats_reveal_a_small_loss_of_a_worker_that_is_never_idle(worker):
    worker.answer()
    for second in range(20):
        worker.start(100)
        worker.start(8 if second == 10 else 0, fate="vanish")
        worker.beat(1, active=2)
    (period,) = worker.periods
    assert (period.since, worker.shortfall.is_silent) == (110 - IN_FLIGHT_S, False)
    assert 0 < worker.shortfall.lost <= 8


def test_heartbeats_without_task_events_are_told_apart(worker):
    worker.answer()
    for _ in range(5):
        worker.start(3, fate="vanish")
        worker.beat(2)
    assert worker.shortfall.only_beats


def test_a_late_branch_excuses_earlier_tasks_but_no_later_ones(worker):
    worker.start(50, fate="vanish")
    worker.accounts.begin(200.0)
    worker.answer(110)
    worker.answer(10)
    assert worker.is_well
    worker.start(2, fate="vanish")
    worker.answer(1)
    worker.answer(10)
    assert worker.shortfall.lost == 2


def test_a_worker_whose_events_are_off_is_not_compared(worker):
    for _ in range(9):
        worker.start(5, fate="vanish")
        worker.beat(5)
        worker.answer(5, Sends.UNKNOWN)
    worker.wait(VANISHED_S + 1)
    assert worker.is_well


def test_tasks_before_the_events_were_switched_on_are_only_a_period(worker):
    worker.beat(is_start=True)
    worker.start(5, fate="vanish")
    worker.answer(4, Sends.FROM_NOW)
    worker.wait(2)
    assert worker.is_well
    worker.answer(10, Sends.FROM_NOW)
    assert (worker.periods, worker.shortfall) == ([Span(100, 104, Reason.EVENTS_OFF)], Shortfall())


def test_such_tasks_are_no_loss_if_only_a_later_report_proves_them_missing(worker):
    worker.beat(is_start=True)
    worker.start(3, fate="vanish")
    worker.answer(4, Sends.FROM_NOW, unordered=4)
    worker.start(4)
    for _ in range(3):
        worker.answer(5, Sends.FROM_NOW)
    assert [each.reason for each in worker.periods] == [Reason.EVENTS_OFF]
    assert worker.shortfall == Shortfall()


def test_a_worker_that_comes_online_after_the_branch_is_new_although_its_process_is_older(worker):
    worker.wait(3)
    worker.accounts.begin(worker.now)
    worker.beat(1, is_start=True)
    worker.start(5, fate="vanish")
    for _ in range(2):
        worker.answer(4, Sends.FROM_NOW)
    assert worker.periods == [Span(103, 108, Reason.EVENTS_OFF)]


@pytest.mark.parametrize(
    ("fate", "periods"), [("vanish", [Span(110, 113, Reason.EVENTS_OFF)]), ("arrive", [])]
)
def test_an_older_worker_is_compared_from_its_first_heartbeat(worker, fate, periods):
    worker.start(9, fate="vanish")
    worker.wait(10)
    worker.accounts.begin(worker.now)
    worker.beat(1)
    worker.start(fate=fate)
    worker.answer(2, Sends.FROM_NOW)
    worker.answer(CONFIRM_S + 1, Sends.FROM_NOW)
    assert (worker.periods, worker.shortfall) == (periods, Shortfall())


def test_heartbeats_are_not_compared_if_they_count_tasks_without_events(worker):
    worker.answer(has_silent_tasks=True)
    for count in range(9):
        worker.beat(5, started=count)
    assert worker.is_well


def test_a_worker_that_was_paused_is_not_blamed_for_events_that_follow(worker):
    worker.start(5, fate="wait")
    worker.answer(1)
    worker.wait(60)
    worker.deliver()
    worker.answer()
    assert worker.is_well


@pytest.mark.parametrize("beats", [True, False])
def test_a_container_returns_with_its_name_and_pid_and_without_events(worker, beats):
    worker.start(5)
    worker.answer(50, Sends.FROM_NOW)
    worker.restart()
    if beats:
        worker.beat(is_start=True)
    worker.start(20, fate="vanish")
    for _ in range(3):
        worker.answer(5, Sends.UNKNOWN)
    assert worker.is_well


def test_a_name_that_two_workers_share_is_not_compared(worker):
    worker.answer()
    worker.start(20, fate="vanish")
    worker.accounts.distrust({NODE}, worker.now + 1)
    for _ in range(3):
        worker.answer(5)
    assert worker.is_well


def test_a_forgotten_worker_is_not_blamed_for_the_events_that_had_arrived(worker, monkeypatch):
    worker.start(5)
    worker.wait(WORKER_KEPT_S + 1)
    for _ in range(3):
        worker.answer(5)
    assert worker.is_well
    monkeypatch.setattr(reconciled_workers, "WORKERS_MAX", 2)
    others = [WorkerEvent(f"w{number}@other", 0.0, online=True) for number in range(9)]
    worker.accounts.take(others, worker.now + 1)
    assert worker.accounts.shortfalls(worker.now) == {}


def test_the_deficit_of_a_worker_that_vanishes_is_lost(worker):
    worker.start(5, fate="vanish")
    worker.answer(10)
    worker.wait(VANISHED_S + 1)
    assert worker.periods == [lost(100, 110)]


@pytest.mark.parametrize("trouble", ["blocked", "refused", ""])
def test_events_that_wait_in_an_outbox_are_missing_only_until_they_arrive(worker, trouble):
    worker.report()
    worker.start(10, fate="wait")
    worker.report(1, waiting_events=30, events_trouble=trouble)
    assert worker.shortfall.is_delayed == (trouble == "refused")
    worker.report(CONFIRM_S, waiting_events=30, events_trouble=trouble)
    assert worker.shortfall.is_delayed
    assert [each.reason for each in worker.accounts.delays(worker.now)] == ["events-delayed"]
    worker.now += 1
    worker.deliver()
    worker.beat()
    assert worker.is_well
    assert not list(worker.accounts.delays(worker.now))


def test_events_that_wait_in_a_worker_that_vanishes_are_lost(worker):
    worker.report(1, waiting_events=3, events_trouble="unreachable")
    worker.wait(VANISHED_S + 1)
    assert worker.periods == [lost(100, 101)]


def test_events_that_wait_in_a_worker_that_has_ended_are_lost_at_once(worker):
    worker.report(1, waiting_events=3, events_trouble="refused")
    worker.accounts.note_ended({"another"}, 105.0)
    nodes = worker.accounts.lacking_since(200.0)
    worker.accounts.note_ended(nodes, 110.0)
    assert (worker.accounts.pop_losses(), [*worker.accounts.delays(120.0)]) == (
        [lost(100, 110)],
        [],
    )
    assert [len(worker.accounts.lacking_since(each)) for each in (109.0, 111.0)] == [1, 0]


def test_events_that_an_outbox_has_given_up_are_lost_at_once(worker):
    worker.report(5)
    worker.report(5, dropped_events=7)
    assert worker.periods == [lost(105, 110)]
    assert worker.shortfall.outbox.dropped_events == 7


def test_what_an_outbox_gave_up_before_the_branch_listened_is_no_news(worker):
    worker.accounts.begin(150.0)
    worker.report(60, dropped_events=7)
    assert worker.is_well


def test_trouble_with_copies_counts_if_it_is_a_refusal_or_lasts(worker):
    states = []
    for trouble in ("unreachable", "unreachable", "", "refused"):
        worker.report(CONFIRM_S, copies_trouble=trouble, dropped_copies=2)
        states.append(worker.shortfall.cannot_copy)
    assert states == [False, True, False, True]
    assert worker.shortfall.copies_dropped_at == 100 + CONFIRM_S


@pytest.mark.parametrize("seed", range(30))
def test_events_that_overtake_reports_or_lag_behind_them_are_no_loss(worker, seed):
    chance = random.Random(seed)
    for _ in range(600):
        worker.now += chance.choice((0.01, 0.3, 2.0))
        worker.start(chance.choice((0, 0, 1, 40)), fate="wait")
        count, step = worker.own_count(), chance.random()
        if step < 0.3:
            worker.beat()
        elif step < 0.5:
            worker.start(chance.choice((0, 5)), fate=chance.choice(("wait", "arrive")))
            worker.accounts.take_answer(NODE, count, Sends.FROM_START, worker.now)
        elif step < 0.52:
            worker.start(9, fate="vanish")
            worker.now += 5
            worker.accounts.begin(worker.now)
        elif step < 0.54:
            worker.deliver()
            worker.restart()
        worker.deliver()
    assert worker.periods == []


def test_the_tasks_of_a_worker_that_cannot_send_events_are_a_period_and_no_fault():
    worker = Worker()
    worker.start(fate="vanish")
    worker.answer(10, Sends.NEVER)
    worker.answer(100, Sends.NEVER)
    worker.start(fate="vanish")
    worker.answer(10, Sends.UNKNOWN)
    assert worker.periods == [Span(100, 110, Reason.EVENTS_OFF), Span(210, 220, Reason.EVENTS_OFF)]
    assert worker.shortfall == Shortfall(are_off=True)


def test_events_that_still_wait_beside_lost_ones_are_no_further_loss():
    worker = Worker()
    worker.report()
    worker.start(5, fate="vanish")
    worker.start(2, fate="wait")
    for _ in range(3):
        worker.report(CONFIRM_S + 1, waiting_events=2)
    assert worker.shortfall.lost == 5


def test_the_event_of_a_sender_is_no_sign_of_a_worker():
    worker = Worker()
    worker.answer()
    worker.start(fate="vanish")
    for _ in range(2):
        worker.answer(CONFIRM_S + 1)
    worker.accounts.take([TaskEvent(SENT, "u", NODE, worker.now, pid=1)], worker.now)
    assert worker.shortfall.is_silent


def test_a_shared_name_excuses_no_other_worker():
    worker = Worker()
    worker.answer()
    worker.start(fate="vanish")
    worker.answer(1)
    worker.accounts.distrust({"w2@pod"}, worker.now)
    worker.answer(CONFIRM_S + 1)
    assert worker.shortfall.lost == 1


def test_an_answer_that_a_later_one_has_overtaken_is_no_restart():
    worker = Worker()
    worker.answer(60)
    overtaken = worker.own_count()
    worker.start(fate="wait")
    worker.answer(1)
    worker.accounts.take_answer(NODE, overtaken, Sends.FROM_START, worker.now)
    worker.deliver()
    assert not worker.periods


@pytest.mark.parametrize("is_followed", [False, True], ids=["gone", "followed with its pid"])
def test_a_worker_that_ends_before_its_first_answer_leaves_a_period(worker, is_followed):
    worker.beat(is_start=True)
    worker.start(3, fate="vanish")
    worker.beat(2)
    worker.wait(1)
    assert not worker.periods
    if is_followed:
        worker.restart()
        worker.beat(is_start=True)
    else:
        worker.wait(ENDED_S)
    assert worker.periods == [Span(100, 103 if is_followed else 102, Reason.EVENTS_OFF)]


@pytest.mark.parametrize(
    ("fate", "periods"), [("vanish", [Span(100, 101, Reason.EVENTS_OFF)]), ("arrive", [])]
)
def test_the_last_count_of_a_worker_that_shuts_down_at_once_shows_its_tasks(worker, fate, periods):
    worker.beat(is_start=True)
    worker.start(4, fate=fate)
    worker.now += 1
    worker.accounts.take([WorkerEvent(NODE, worker.now, False, pid=1, started=4)], worker.now)
    assert worker.periods == periods


@pytest.mark.parametrize("tasks", [0, 3])
def test_it_leaves_none_if_it_was_idle_or_heard(worker, tasks):
    worker.start(5, fate="vanish")  # before the branch listened
    worker.beat()
    worker.start(tasks)
    worker.beat(2)
    worker.wait(2 * ENDED_S)
    assert not worker.periods


def test_a_start_that_overtakes_the_first_answer_does_not_turn_events_off_into_a_loss(worker):
    worker.beat(is_start=True)
    worker.start(fate="vanish")
    worker.now += 2
    first = worker.own_count()
    worker.start()
    worker.accounts.take_answer(NODE, first, Sends.FROM_NOW, worker.now)
    worker.answer(2)
    worker.answer(CONFIRM_S)
    assert worker.periods == [Span(100, 104, Reason.EVENTS_OFF)]


def test_a_branch_that_stops_listening_names_the_tasks_from_before_the_events_were_on(worker):
    worker.beat(is_start=True)
    worker.start(fate="vanish")
    worker.answer(2, Sends.FROM_NOW)
    worker.accounts.begin(worker.now)
    assert worker.periods == [Span(100, 102, Reason.EVENTS_OFF)]
