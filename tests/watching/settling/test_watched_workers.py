"""How a watch settles the tasks of workers that it has not started."""

import pytest

from cyme.models.figures.vitals import QueueVitals
from cyme.models.inspection import Failure, HeldTask, OwnCount, WorkerAnswer
from cyme.models.task_events import Statement, WorkerEvent
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.history.missing_periods import Span
from cyme.watching.history.writer import HistoryWriter
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.settling import loop
from cyme.watching.settling.loop import LOOK_PERIOD_S, STORED_PERIOD_S
from tests.controller.house import BROKER
from tests.doubles import spy
from tests.watching.workers.fleet import NODE, Fleet


class Watch(Fleet):
    """One worker consumes from ``orders``. It acknowledges ``pay`` early, and ``ship`` late."""

    def __init__(self, directory=None):
        writer = directory and HistoryWriter(directory / "tasks", kept_s=86_400, bytes_max=2**30)
        super().__init__("shop", task_history=writer)
        self.history = self.service.telemetry.history
        self.history.start()
        self.began_at = self.clock.wall() - 1000
        self.listed_tasks = ()
        self.answers(queues=("orders",), acks_late={"pay": False, "ship": True})
        self.profile = self.surveys.workers[NODE]
        self.counts(0)
        self.surveys_after(0.0)

    def counts(self, active, period_s=600.0):
        beat = WorkerEvent(NODE, self.clock.wall(), True, active, period_s)
        self.listeners.deliver(BROKER, beat)

    def starts(self, uuid, name="pay", **more):
        self.reports("received", uuid, name=name, **more)
        self.reports("started", uuid)

    def after(self, rounds, *uuids, answers=True):
        """Let the branch look some times, and return the states of some tasks."""
        self.surveys.workers = {NODE: self.profile} if answers else {}
        for _ in range(rounds):
            self.clock.advance(LOOK_PERIOD_S)
            uptime_s = self.clock.wall() - self.began_at
            answer = WorkerAnswer(
                tasks=tuple(HeldTask(uuid=each, name="pay") for each in self.listed_tasks),
                own_count=OwnCount(count=0, pid=7, clock=0, uptime_s=uptime_s),
            )
            self.inspections.answers = {NODE: answer} if answers else {}
            self.service.settling.settle()
        return [self.task(each).state for each in uuids]

    def task(self, uuid):
        return self.service.task_reports.find(uuid)

    def ledger(self):
        [ledger] = self.service.telemetry.collecting.ledgers().values()
        return ledger


@pytest.fixture
def watch():
    made = Watch()
    yield made
    made.stop()


def test_a_healthy_worker_gets_no_question(watch):
    watch.starts("a")
    watch.counts(1)
    assert watch.after(9, "a") == ["STARTED"]
    assert watch.inspections.asked == []


def test_a_silent_end_needs_two_looks_and_spares_the_running_task(watch):
    watch.starts("ended")
    watch.starts("runs")
    watch.counts(1)
    watch.listed_tasks = ["runs"]
    assert watch.after(1, "ended", "runs") == ["STARTED", "STARTED"]
    assert watch.after(1, "ended", "runs") == ["UNKNOWN", "STARTED"]
    assert watch.task("ended").exception == WhyUnknown.SILENT
    assert watch.ledger().worker(NODE).active == 1
    assert "its outcome is unknown" in watch.service.diagnoses.why("ended").state


def test_a_silent_end_stays_one_if_its_worker_dies_before_the_second_look(watch):
    watch.starts("ended", "ship")
    watch.starts("runs")
    watch.clock.advance(1)
    watch.counts(1, period_s=4.0)
    watch.listed_tasks = ["runs"]
    watch.after(1)
    assert watch.after(3, "ended", "runs", answers=False) == ["UNKNOWN", "LOST"]
    assert watch.task("ended").exception == WhyUnknown.SILENT


def test_an_event_between_two_looks_begins_them_anew(watch):
    watch.starts("a")
    watch.counts(0)
    watch.after(1)
    watch.starts("a")
    watch.counts(0)
    assert watch.after(1, "a") == ["STARTED"]


def test_a_question_that_changes_nothing_is_repeated_ever_more_rarely(watch):
    watch.starts("a")
    watch.ledger().note_gap(watch.clock.wall() + 1)
    watch.counts(1)
    assert watch.after(60, "a", answers=False) == ["STARTED"]
    assert 4 <= len(watch.inspections.asked) <= 8


def test_a_worker_that_cannot_read_commands_gets_none(watch, monkeypatch):
    monkeypatch.setattr(watch.running_workers, "is_backed_off", lambda _broker: True)
    watch.starts("a")
    watch.clock.advance(3)
    watch.counts(0)
    assert watch.after(2, "a") == ["UNKNOWN"]
    assert watch.inspections.asked == []


def test_the_survey_tells_which_tasks_of_a_dead_worker_are_lost(watch):
    for name in ("pay", "ship", "other"):
        watch.starts(name, name)
    watch.clock.advance(1)
    watch.counts(3, period_s=2.0)
    assert watch.after(1, "pay", "ship", "other", answers=False) == ["LOST", "PENDING", "PENDING"]
    assert [watch.task(each).exception is None for each in ("ship", "other")] == [True, False]


def test_a_frozen_worker_loses_its_task_only_with_its_connection(watch):
    watch.declare("orders")
    watch.starts("a")
    watch.clock.advance(1)
    watch.counts(1, period_s=2.0)
    watch.surveys.silent = {NODE}
    assert watch.after(7, "a", answers=False) == ["STARTED"]
    reasons = [each.reason for each in watch.service.diagnoses.why().findings]
    assert f"1 task may be lost with {NODE}, which is silent and still connected." in reasons
    watch.surveys.silent = set()
    watch.surveys_after(70.0)
    assert watch.after(1, "a", answers=False) == ["LOST"]


def test_the_last_tasks_of_a_busy_worker_may_have_ended(watch):
    watch.starts("last")
    for uuid in map(str, range(20)):
        watch.starts(uuid)
        watch.reports("succeeded", uuid)
    watch.clock.advance(0.5)
    watch.counts(1, period_s=2.0)
    watch.after(1, answers=False)
    assert watch.task("last").exception == WhyUnknown.DIED


def test_nothing_is_lost_while_the_broker_is_away(watch):
    watch.starts("a")
    watch.clock.advance(1)
    watch.counts(1, period_s=2.0)
    watch.inspections.failure = Failure("it hangs")
    assert watch.after(3, "a", answers=False) == ["STARTED"]
    watch.inspections.failure = None
    sink = watch.listeners.listening[BROKER.url]
    sink.on_lost("it is away")
    assert watch.after(3, "a", answers=False) == ["STARTED"]
    sink.on_connected()
    assert watch.after(3, "a") == ["UNKNOWN"]


def test_a_loss_is_taken_back_when_the_worker_returns_with_the_task(watch):
    watch.starts("a")
    watch.clock.advance(1)
    watch.counts(1, period_s=2.0)
    assert watch.after(1, "a", answers=False) == ["LOST"]
    watch.clock.advance(1)
    watch.counts(1)
    watch.listed_tasks = ["a"]
    assert watch.after(1, "a") == ["STARTED"]
    assert not watch.ledger().outcomes.by_name["pay"].casualties


@pytest.mark.parametrize(
    ("depth", "deliveries", "state"),
    [(0, (), "UNKNOWN"), (1, (), "PENDING"), (0, ("a",), "PENDING"), (0, None, "PENDING")],
)
def test_a_sent_task_has_ended_if_the_broker_lacks_it(watch, depth, deliveries, state):
    watch.reports("sent", "a", node="web@pod", name="pay")
    watch.queue_monitor.depths["orders"] = depth
    watch.inspections.deliveries = deliveries
    assert watch.after(6, "a") == [state]


@pytest.mark.parametrize(("stays", "state"), [(True, "RECEIVED"), (False, "UNKNOWN")])
def test_a_name_is_shared_only_while_the_earlier_worker_is_there(watch, stays, state):
    def beats(*identities):
        for each in identities:
            beat = WorkerEvent(NODE, watch.clock.wall(), True, 0, 2.0, statement=Statement(each))
            watch.listeners.deliver(BROKER, beat)

    beats("old", "new")
    watch.clock.advance(5)
    beats("old")
    watch.reports("received", "a", name="pay", statement=Statement("new"))
    for _ in range(12):
        beats("new", *["old"] * stays)
        states = watch.after(1, "a")
    assert states == [state]


def test_a_worker_that_has_shut_down_beside_its_successor_holds_no_verdict_back(watch):
    old, new = Statement("old"), Statement("new")
    for statement, is_online in ((old, True), (old, False), (new, True)):
        beat = WorkerEvent(NODE, watch.clock.wall(), is_online, 0, 600.0, statement=statement)
        watch.listeners.deliver(BROKER, beat)
    watch.clock.advance(5)
    watch.reports("succeeded", "last", statement=old)
    watch.reports("sent", "a", node="web@pod", name="pay")
    assert watch.after(12, "a") == ["UNKNOWN"]


def test_a_queue_whose_depth_may_be_incomplete_may_hold_a_task(watch):
    watch.reports("sent", "a", node="web@pod", name="pay")
    watch.queue_monitor.depth_doubt = "Cyme could not search all keys"
    assert watch.after(6, "a") == ["PENDING"]


def test_nobody_is_asked_about_the_tasks_of_a_filled_queue(watch):
    watch.reports("sent", "a", node="web@pod", name="pay")
    row = QueueVitals(app="shop", name="orders", broker=BROKER.masked_url, depth=9)
    watch.queue_monitor.queue_vitals = (row,)
    assert watch.after(9, "a") == ["PENDING"]
    assert watch.inspections.asked == []


def test_the_next_run_of_a_watch_settles_what_the_history_has_left_open(tmp_path):
    first = Watch(tmp_path)
    first.starts("ended", plan='[["", "pay", -1, -1, 0]]', root="first")
    first.starts("runs")
    first.starts("succeeds")
    first.stop()
    second = Watch(tmp_path)
    second.clock.advance(60)
    second.listeners.listening[BROKER.url].on_connected()
    second.listed_tasks = ["runs", "succeeds"]
    second.counts(2)
    assert second.after(1, "ended") == ["STARTED"]
    assert "cannot tell yet whether it has ended" in second.service.diagnoses.why("ended").state
    second.reports("succeeded", "succeeds")
    assert second.after(3, "ended", "runs", "succeeds") == ["UNKNOWN", "STARTED", "SUCCESS"]
    second.history.write(whole=True)
    [row] = second.service.telemetry.queries.find(["ended"], timeout_s=5)
    assert (row.state, row.name, row.root, bool(row.plan)) == ("UNKNOWN", "pay", "first", True)
    second.clock.advance(STORED_PERIOD_S)
    second.counts(1)
    second.after(1)
    running = second.service.task_reports.recent(TaskFilter(states=("STARTED",)))
    assert [each.uuid for each in running] == ["runs"]
    second.stop()


def test_the_history_is_searched_until_it_is_loaded_from_the_store(tmp_path, monkeypatch):
    watch = Watch(tmp_path)
    searches = []
    monkeypatch.setattr(loop, "stored_tasks", lambda *_: searches.append(1) or ())
    spans = [Span(0.0, 1.0, "not-loaded")]
    monkeypatch.setattr(watch.service.telemetry.queries, "spans", lambda **_: (spans, True))
    watch.clock.advance(STORED_PERIOD_S)
    watch.service.settling.settle()
    spans.clear()
    for _ in range(2):
        watch.service.settling.settle()
    assert len(searches) == 2
    watch.stop()


def test_the_pauses_begin_anew_when_an_old_task_may_be_back_at_the_broker(tmp_path):
    first = Watch(tmp_path)
    first.reports("received", "a", name="pay", queue="orders")
    first.stop()
    second = Watch(tmp_path)
    second.clock.advance(200)
    second.listeners.listening[BROKER.url].on_connected()
    second.counts(0)
    second.inspections.deliveries = ("a",)
    assert second.after(3, "a") == ["PENDING"]
    second.inspections.deliveries = ()
    assert second.after(4, "a") == ["UNKNOWN"]
    second.stop()


def test_a_round_looks_at_countdowns_only_when_their_worker_falls_silent(watch):
    watch.clock.advance(1)
    watch.reports("received", "u", name="pay", has_eta=True, eta=watch.clock.wall() + 86_400)
    signs = spy(watch.service.settling._facts, "signs")
    watch.after(2)
    signs.assert_not_called()
    watch.clock.advance(3000)
    watch.after(1)
    signs.assert_called_once()
