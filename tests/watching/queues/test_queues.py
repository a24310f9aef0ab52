import pytest

from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.keys import broker_key
from cyme.errors import BrokerUnavailable, Conflict, DeadlineExceeded
from cyme.hosting.cluster.codec import calls
from cyme.models.application import Application
from cyme.models.branches import INSTANCES_MAX, BranchInfo, BranchState
from cyme.models.figures.vitals import BranchShare, InstanceVitals
from cyme.models.inspection import WorkerAnswer
from cyme.models.records import BranchId, Broker, BrokerOptions
from cyme.models.status import InstanceState
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from cyme.values import replace
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.queues import monitor as queues
from cyme.watching.queues import queue_poller
from cyme.watching.queues.monitor import QueueMonitor, QueuePollers
from tests.controller.house import BROKER, House
from tests.launches import by_spec
from tests.waiting import eventually
from tests.watching.collecting.probes import FakeProbes

ELSEWHERE = Broker("amqp://guest:hush@127.0.0.1:5699//")
T = 5.0


class Watched(House):
    """A house whose queues are watched."""

    def __init__(self):
        super().__init__(
            BranchInfo(id=BranchId("b1"), instances_max=100),
            BranchInfo(id=BranchId("b2"), instances_max=0, state=BranchState.FAILED),
        )
        self.probes = FakeProbes()
        self.states = {}
        self.ledger = TaskLedger()
        self.watch = QueueMonitor(
            probe_of=self.probes.probe,
            pollers=QueuePollers(),
            records=self.records,
            brokers_and_queues=self.service.find.brokers_and_queues,
            namespace_of=self.namespace_of,
            leads=lambda broker: self.service.telemetry.collecting.choice.leader(broker) == "b1",
            clock=self.clock,
            state_of=self._state_of,
            inspections=self.inspections,
            ledgers=lambda: {broker_key(BROKER): self.ledger},
        )

    def _state_of(self, instance):
        return self.states.get(instance.name, InstanceState.RUNNING)

    def row(self, name, app="shop"):
        return next(row for row in self.watch.known() if (row.app, row.name) == (app, name))

    def poll(self):
        """Look at all queues now."""
        self.watch.judge()
        for watched in self.watch._by_access.values():
            watched.poll()

    def has_queue(self, name, depth, **more):
        self.probes.statuses[name] = QueueStatus(depth=depth, **more)  # type: ignore[arg-type]


@pytest.fixture
def house(monkeypatch):
    monkeypatch.setattr(queues, "NEW_QUEUE_DELAY_S", 0.01)
    house = Watched()
    yield house
    house.watch.stop(1.0)
    house.stop()


def test_reports_what_waits_in_declared_queues(house):
    house.declare("mails", "orders")
    house.has_queue("mails", 7)
    house.poll()
    assert (house.row("mails").depth, house.row("orders").depth) == (7, 0)
    assert house.row("mails").broker == BROKER.masked_url
    assert house.row("mails").error == ""
    house.admin.queues.delete("shop", "mails")
    house.poll()
    assert [row.name for row in house.watch.known()] == ["orders"]


def test_a_queue_that_a_finding_names_is_reported_while_it_is_named(house):
    house.declare("mails")
    house.has_queue("lost", 3)
    house.watch.watch_also({(broker_key(BROKER), BROKER.options): {"lost": ("shop",)}})
    house.poll()
    assert (house.row("lost").app, house.row("lost").depth) == ("shop", 3)
    house.watch.watch_also({})
    house.poll()
    assert [row.name for row in house.watch.known()] == ["mails"]


def test_each_app_that_knows_a_queue_has_a_row_and_it_is_looked_at_once(house):
    house.declare("mails")
    house.declare("mails", app="bank")
    house.has_queue("mails", 3)
    house.poll()
    assert {(row.app, row.depth) for row in house.watch.known()} == {("bank", 3), ("shop", 3)}
    assert house.probes.looks[-1] == (BROKER.url, ("mails",))


#: What keeps a queue from being looked at, and how that reads.
UNSEEN = {
    "its broker is away": (lambda house, _: house.probes.down.add(BROKER.url), "cannot be reached"),
    "there is no time": (lambda house, _: house.probes.late.add("orders"), "did not answer within"),
    "it is one too many": (
        lambda _, patch: patch.setattr(queue_poller, "QUEUES_MAX", 1),
        "already watches",
    ),
}


@pytest.mark.parametrize("name", UNSEEN)
def test_a_queue_that_cannot_be_looked_at_explains_why(house, monkeypatch, name):
    prevent, why = UNSEEN[name]
    house.declare("mails", "orders")
    house.watch.judge()
    assert "not been checked" in house.row("orders").error
    prevent(house, monkeypatch)
    house.poll()
    row = house.row("orders")
    assert row.depth is None
    assert why in row.error
    assert "hush" not in row.error
    assert (house.row("mails").depth is None) is (name == "its broker is away")


def test_so_many_rows_are_sent_as_another_branch_takes(house, monkeypatch):
    house.declare("mails")
    house.poll()
    (watched,) = house.watch._by_access.values()
    long = "x" * 128
    row = replace(house.row("mails"), app=long, name=long, oldest_s=1 / 3, in_rate=1 / 3)
    monkeypatch.setattr(watched, "rows", lambda: (row for _ in range(10_000)))
    share = BranchShare(
        branch=house.service.branches.vitals_here(timeout_s=T),
        instances=tuple(
            InstanceVitals(name=f"{long}{n}"[-128:], cpu=1 / 3, uptime_s=1 / 3, memory_bytes=2**40)
            for n in range(INSTANCES_MAX)
        ),
        queues=house.watch.known(),
        busy={f"{long}{n}@{long}": 3 for n in range(INSTANCES_MAX)},
    )

    assert len(share.queues) > 450
    assert calls.decode(calls.encode(share), BranchShare) == share


# --- who watches ------------------------------------------------------------------------------


def test_only_the_collector_of_a_broker_watches_it(house):
    house.declare("mails")
    house.put("w1")
    house.poll()
    assert house.probes.opened == [BROKER.url]

    # Who runs the workers of a broker collects for it.
    house.members.change("b2", state=BranchState.ALIVE)
    house.give_away("w1")
    house.declare("others")  # a change that is told, as that one would be
    house.watch.judge()
    assert house.watch.known() == ()
    eventually(lambda: house.probes.closed == [BROKER.url])


def test_a_broker_that_instances_use_of_their_own_is_watched_too(house):
    house.declare("mails")
    house.put("w1", broker=ELSEWHERE, queues=["mails"])
    house.poll()

    assert set(house.probes.opened) == {BROKER.url, ELSEWHERE.url}
    assert [row.broker for row in house.watch.known() if row.name == "mails"]


def test_a_broker_is_looked_at_more_often_while_somebody_asks(house):
    house.declare("mails")
    house.has_queue("mails", 4)
    house.poll()
    (watched,) = house.watch._by_access.values()

    assert watched._due_s() == pytest.approx(30.0)
    house.watch.known()
    assert watched._due_s() == pytest.approx(30.0)
    house.watch.rows()
    assert watched._due_s() == pytest.approx(5.0)
    house.clock.advance(16.0)
    assert watched._due_s() == pytest.approx(14.0)


def test_a_request_does_not_hasten_the_polls_of_empty_queues(house):
    house.declare("mails")
    house.has_queue("mails", 0)
    house.poll()
    house.watch.rows()
    (watched,) = house.watch._by_access.values()
    assert watched._due_s() == pytest.approx(30.0)


def test_looks_are_taken_by_themselves(house):
    house.declare("mails")
    house.has_queue("mails", 4)
    house.watch.start()
    eventually(lambda: house.watch.known() and house.row("mails").depth == 4)

    house.declare("orders")  # a new queue is looked at soon
    eventually(
        lambda: [row for row in house.watch.known() if row.name == "orders" and row.depth == 0]
    )
    assert house.probes.looks[-1][1] == ("orders",)  # and the others only when it is time


def test_a_question_gets_a_fresh_look_and_older_figures_show_their_age(house):
    house.declare("mails")
    house.watch.start()
    assert [row.depth for row in house.watch.rows()] == [0]
    house.has_queue("mails", 4)
    house.clock.advance(20.0)
    assert (house.row("mails").depth, house.row("mails").age_s) == (0, 20.0)
    assert [(row.depth, row.age_s) for row in house.watch.rows()] == [(4, 0.0)]


def test_tasks_that_workers_have_taken_wait_too_and_idle_workers_are_not_asked(house):
    house.declare("mails")
    for name in ("w1", "w2", "w3"):
        house.put(name, queues=["mails"])
    now = house.clock.wall()
    house.ledger.take(WorkerEvent("w3@b1", now, online=True, active=0), now)
    take(house, 2, 0)  # w1 is silent, so its events count
    house.inspections.answers["w2@b1"] = WorkerAnswer(reserved=6)
    house.has_queue("mails", 3)
    house.poll()
    assert (house.row("mails").reserved, house.row("mails").waiting) == (8, 11)
    assert house.inspections.asked[0] == ("w1@b1", "w2@b1")


def test_an_idle_worker_is_not_asked_because_of_a_countdown(house):
    house.declare("mails")
    house.put("w1", queues=["mails"])
    now = house.clock.wall()
    house.ledger.take(WorkerEvent("w1@b1", now, online=True, active=0), now)
    house.ledger.take(TaskEvent(TaskEventKind.RECEIVED, "u1", "w1@b1", now, has_eta=True), now)
    house.poll()
    assert (house.row("mails").reserved, house.inspections.asked) == (0, [])


# --- who consumes, and what they take ---------------------------------------------------------


def test_consumers_are_the_instances_that_run(house):
    house.declare("mails")
    for name in ("w1", "w2", "w3"):
        house.put(name, queues=["mails"])
    house.put("w4")
    house.states.update(w2=InstanceState.UNRESPONSIVE, w3=InstanceState.STOPPED)
    house.poll()

    assert house.row("mails").consumers == 2
    house.has_queue("mails", 1, consumers=9)  # a broker that counts them is believed
    house.poll()
    assert house.row("mails").consumers == 9


def take(house, count, start):
    now = house.clock.wall()
    house.ledger.take(WorkerEvent("w1@b1", now, online=True), now)
    for number in range(start, start + count):
        event = TaskEvent(TaskEventKind.RECEIVED, f"u{number}", "w1@b1", now, name="t")
        house.ledger.take(event, now)


def test_consumers_count_for_all_apps_however_they_reach_the_broker(house):
    options = BrokerOptions(transport="{'visibility_timeout': 9}")
    house.find_application.answer_with(
        by_spec(lambda spec: spec.celery_app and Application(broker_options=options))
    )
    house.declare("mails")
    house.declare("mails", app="bank")
    house.admin.apps.put("bank", {"celery_app": "bank"})
    house.put("w1", queues=("mails",))
    house.has_queue("mails", 3)
    house.poll()
    assert (house.row("mails").consumers, house.row("mails", "bank").consumers) == (1, 1)


def test_rates_follow_from_what_workers_take(house):
    house.declare("mails")
    house.put("w1", queues=["mails"])
    take(house, 5, 0)
    house.has_queue("mails", 100)
    house.poll()
    house.clock.advance(10.0)
    take(house, 20, 100)
    house.has_queue("mails", 110)
    house.poll()

    assert (house.row("mails").in_rate, house.row("mails").out_rate) == (3.0, 2.0)


def test_rates_have_bounds_where_a_worker_of_several_queues_names_none(house):
    house.declare("mails")
    house.declare("orders")
    house.put("w1", queues=["mails", "orders"])
    for start, depth in ((0, 100), (100, 110)):
        take(house, 20, start)
        house.clock.advance(10.0)
        take(house, 0, 0)  # any later event ends the wait for the senders' reports
        house.has_queue("mails", depth)
        house.poll()

    assert (house.row("mails").out_rate, house.row("mails").rates_max) == (None, (3.0, 2.0))


def test_rates_and_ages_are_not_known_where_workers_do_not_report_tasks(house):
    house.declare("mails")
    house.put("w1", queues=["mails"])
    for _ in range(10):
        now = house.clock.wall()
        house.ledger.take(WorkerEvent("w1@b1", now, True, active=1), now)
        house.has_queue("mails", 100, consumers=1)
        house.poll()
        house.clock.advance(30.0)
    row = house.row("mails")
    assert (row.in_rate, row.out_rate, row.oldest_s) == (None, None, None)


def test_that_strangers_consume_shows_where_the_broker_counts_nobody(house):
    house.declare("mails")
    for depth in (100, 60):
        house.has_queue("mails", depth)
        house.poll()
        house.clock.advance(10.0)
    assert (house.row("mails").consumers, house.row("mails").out_rate) == (0, 4.0)


def test_rates_are_not_known_where_strangers_consume_too(house):
    house.declare("mails")
    house.put("w1", queues=["mails"])
    for _ in range(2):
        take(house, 5, 0)
        house.has_queue("mails", 100, consumers=2)
        house.poll()
        house.clock.advance(10.0)

    assert (house.row("mails").in_rate, house.row("mails").out_rate) == (None, None)


def test_the_oldest_message_grows_older_between_two_looks_unless_it_states_its_age(house):
    house.declare("mails")
    for depth, wait_s in ((0, 10.0), (5, 20.0)):
        house.has_queue("mails", depth, consumers=0)
        house.poll()
        house.clock.advance(wait_s)
    assert house.row("mails").oldest_s == pytest.approx(30.0)
    house.has_queue("mails", 5, oldest_at=house.clock.wall() - 3600.0)
    house.poll()
    assert house.row("mails").oldest_s == pytest.approx(3600.0)


# --- asked and purged at once -----------------------------------------------------------------


@pytest.mark.parametrize("broker", [BROKER, ELSEWHERE], ids=["watched", "not watched"])
def test_a_queue_can_be_asked_and_purged_at_once(house, broker):
    house.declare("mails")
    house.poll()
    house.has_queue("mails", 9)
    row = house.watch.ask(broker, "shop", "mails", timeout_s=T)
    assert (row.app, row.name, row.depth) == ("shop", "mails", 9)
    with pytest.raises(Conflict):
        house.watch.purge(broker, "mails", count_max=8, timeout_s=T)
    assert house.watch.purge(broker, "mails", count_max=9, timeout_s=T) == 9
    assert house.probes.closed == ([] if broker == BROKER else [ELSEWHERE.url] * 3)


def test_only_a_purge_that_has_happened_is_noted(house):
    house.declare("mails")
    house.has_queue("mails", 9)
    with pytest.raises(Conflict):
        house.watch.purge(BROKER, "mails", count_max=8, timeout_s=T)
    assert "mails" not in house.ledger.purged_at
    house.watch.purge(BROKER, "mails", count_max=9, timeout_s=T)
    assert house.ledger.purged_at["mails"] == house.clock.wall()


def test_who_asks_uses_a_login_of_its_own_and_hears_that_it_does_not_work(house):
    """Another app's is no more than another app's, and may be a wrong one."""
    house.declare("mails")
    house.put("w1", queues=["mails"])
    house.poll()
    house.has_queue("mails", 9)
    other = Broker("redis://:other@127.0.0.1:7000/0")
    assert broker_key(other) == broker_key(BROKER)
    answer = house.watch.ask(other, "shop", "mails", timeout_s=T)
    assert (answer.depth, answer.consumers) == (9, 1)
    house.probes.down.add(other.url)
    with pytest.raises(BrokerUnavailable):
        house.watch.ask(other, "shop", "mails", timeout_s=T)
    with pytest.raises(BrokerUnavailable):
        house.watch.purge(other, "mails", count_max=9, timeout_s=T)
    assert house.watch.ask(BROKER, "shop", "mails", timeout_s=T).depth == 9
    assert house.probes.closed == [other.url] * 3


def test_a_queue_that_the_broker_has_no_time_for_is_late(house):
    house.probes.late.add("mails")
    with pytest.raises(DeadlineExceeded):
        house.watch.look(BROKER, "shop", "mails", timeout_s=T)
