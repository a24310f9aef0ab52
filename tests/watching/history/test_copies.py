"""The history outlives its machines, counts each task once, and names what it lacks."""

import gevent
import pytest

from cyme.models.branches import BranchState
from cyme.models.task_events import WorkerEvent
from cyme.watching.collecting import handover
from cyme.watching.history import history as keeping
from cyme.watching.history.chart_figures import ChartFilter
from cyme.watching.history.copying import loop, sender
from cyme.watching.history.missing_periods import Reason
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.performance.ranking import Criterion
from tests.controller.house import BROKER
from tests.controller.town import Town
from tests.support import WALL_S
from tests.waiting import eventually
from tests.watching.collecting.collecting import gone, judge, task_event
from tests.watching.history.tasks import task, writer


class Keepers(Town):
    """The first three branches run. A test does their periodic work itself."""

    def __init__(self, room, size, **limits):
        def history(branch):
            (room / branch).mkdir(exist_ok=True)
            return writer(room / branch, **limits)

        super().__init__(size, history)
        self["b1"].declare("q")
        self.gossip()
        self.running, self.unused, self.tasks = [], list(self), 0
        for house in self:
            gone(self, house)
        for _ in range(3):
            self.add()
        self.settle()

    def add(self):
        house = self.unused.pop(0)
        house.service.telemetry.history.start()
        house.service.telemetry.copying.start()
        self.revive(house)

    def revive(self, house):
        self.running.append(house)
        self.cut.discard(house.peers.here)
        self.change(house.peers.here, state=BranchState.ALIVE)

    def lose(self, house):
        self.running.remove(house)
        gone(self, house)

    def settle(self):
        judge(*self.running)
        for step in ("exchange", "copy_own", "copy_others", "exchange"):
            for house in self.running:
                house.service.telemetry.history.write()
                getattr(house.service.telemetry.copying, step)()

    def wait(self, seconds):
        for house in self:
            house.clock.advance(seconds)

    @property
    def leader(self):
        return self[self.running[0].service.telemetry.collecting.choice.leader(BROKER)]

    def publish(self, kind, uuid, **more):
        self.wait(0.01)
        event = task_event(kind, uuid, self["b1"].clock.wall() - WALL_S, **more)
        for house in self.running:
            house.listeners.deliver(BROKER, event)

    def run(self, count=1, **more):
        for _ in range(count):
            self.tasks += 1
            self.publish("received", f"u{self.tasks}", name="add", queue="q", **more)
            self.publish("succeeded", f"u{self.tasks}", runtime_s=0.5)

    def counts(self):
        """Return the numbers of tasks that a list, a count, a chart and a ranking show."""
        service = self.running[0].service
        reports, wanted = service.task_reports, TaskFilter(limit=500)
        return {
            len(reports.recent(wanted)),
            reports.count(wanted).count,
            sum(each.ended for each in service.task_charts.series(ChartFilter())),
            sum(each.totals.runs for each in service.performance.ranking(1, Criterion.TIME).names),
        }

    def missing(self, **times):
        periods = self.running[0].service.missing_periods.of_tasks(**times)
        return [(round(it.since - WALL_S), round(it.until - WALL_S), it.reason) for it in periods]

    def keepers(self, volume):
        return [each for each in self.running if volume.id in store_of(each).volumes()]


def store_of(house):
    return house.service.telemetry.history.store


@pytest.fixture
def open_town(tmp_path, monkeypatch):
    monkeypatch.setattr(keeping, "WRITE_PERIOD_S", 600.0)
    monkeypatch.setattr(loop, "COPY_PERIOD_S", 600.0)
    monkeypatch.setattr(sender, "PIECE_BYTES", 50_000)
    towns = []

    def open_it(size=3, **limits):
        towns.append(Keepers(tmp_path, size, **limits))
        return towns[-1]

    yield open_it
    for town in towns:
        town.cut.update(town.houses)
        town.close()


@pytest.mark.parametrize("machines", [5, pytest.param(20, marks=pytest.mark.soak)])
def test_the_first_tasks_outlive_their_machines_and_count_once(open_town, machines):
    town = open_town(3 + machines)
    for turn in range(machines):
        town.run(2)
        town.settle()
        town.lose(town.leader if turn % 3 == 0 else town.running[0])
        town.add()
        town.settle()
        assert town.counts() == {town.tasks}
    assert town.running[0].service.task_reports.find("u1").name == "add"
    assert {reason for _, _, reason in town.missing()} <= {Reason.MACHINE_LOST}


def test_a_copy_gets_batches_and_not_the_file_again(open_town):
    town = open_town()
    town.run(100)
    town.asked.clear()
    town.settle()
    assert [call for _, call in town.asked].count("receive_history_here") == 1
    town.lose(town.leader)
    assert town.counts() == {100}


def test_a_writer_that_returns_counts_once_and_the_third_copy_goes(open_town):
    town = open_town()
    town.run(3)
    town.settle()
    first = town.leader
    town.lose(first)
    town.settle()
    town.revive(first)
    assert len(town.keepers(store_of(first).own)) == 3
    assert town.counts() == {3}
    town.settle()
    assert len(town.keepers(store_of(first).own)) == 2


def test_the_last_seconds_of_a_machine_that_did_not_lead_are_named(open_town):
    town = open_town()
    town.wait(100)
    other = next(each for each in town.running if each is not town.leader)
    town.lose(other)
    town.change(other.peers.here, heard_s=20.0)
    town.settle()
    town.wait(100)
    town.settle()
    assert town.missing() == [(75, 85, Reason.MACHINE_LOST)]


def test_a_power_cut_is_named_and_a_task_that_spans_it_counts_once(open_town):
    town = open_town()
    town.wait(100)
    town.publish("received", "long", name="slow")
    town.leader.service.telemetry.history.write(whole=True)
    town.settle()
    town.run()
    town.lose(town.leader)
    town.wait(10)
    town.settle()
    town.publish("succeeded", "long")
    town.settle()
    assert town.missing() == [(98, 110, Reason.NOT_RECORDED)]
    assert town.missing(until=WALL_S + 90) == []
    reports = town.leader.service.task_reports
    assert [(it.name, it.state) for it in reports.recent(TaskFilter())] == [("slow", "SUCCESS")]
    filters = (TaskFilter(), TaskFilter(names=("slow",)), TaskFilter(states=("RECEIVED",)))
    assert [reports.count(each).count for each in filters] == [1, 1, 0]


def test_the_time_of_a_volume_is_named_while_both_keepers_are_away(open_town):
    town = open_town()
    town.wait(100)
    town.run()
    town.settle()
    keepers = town.keepers(store_of(town.leader).own)
    for each in keepers:
        town.lose(each)
    town.settle()
    assert town.missing() == [(0, 100, Reason.BRANCH_AWAY)]
    town.revive(keepers[0])
    assert (town.missing(), town.counts()) == ([], {1})


def test_a_lost_connection_and_a_full_buffer_are_named(open_town, monkeypatch):
    monkeypatch.setattr(keeping, "UNWRITTEN_MAX", 2)
    town = open_town()
    town.wait(50)
    town.run(3)
    town.wait(50)
    sink = town.leader.listeners.listening[BROKER.url]
    sink.take([])
    town.wait(20)
    sink.on_lost("it does not answer")
    sink.on_connected()
    town.settle()
    assert town.missing() == [(48, 50, Reason.DROPPED), (98, 120, Reason.NOT_RECORDED)]


def test_a_lost_connection_takes_the_events_behind_the_last_late_one(open_town):
    town = open_town()
    town.wait(145)
    sink = town.leader.listeners.listening[BROKER.url]
    sink.take([WorkerEvent(node="w@h", at=WALL_S + 100, online=True)])
    sink.on_lost("it does not answer")
    sink.on_connected()
    town.settle()
    assert town.missing() == [(98, 145, Reason.NOT_RECORDED)]


def test_a_leader_that_stops_loses_no_task_and_doubles_none(open_town, monkeypatch):
    monkeypatch.setattr(handover, "OVERLAP_S", 0.05)
    town = open_town()
    for house in town:
        house.service.telemetry.collecting.start()
    first = town.leader
    town.wait(100)
    town.publish("received", "long", name="add")
    first.service.telemetry.history.write(whole=True)
    town.change(first.peers.here, state=BranchState.LEAVING)
    town.cut.add(first.peers.here)
    stopping, heard_twice = gevent.spawn(first.service.telemetry.stop, 5.0), 0
    while not stopping.dead and town.tasks < 400:
        heard_twice += sum(bool(each.listeners.listening) for each in town) == 2
        town.run()
        gevent.sleep(0.01)
    stopping.get()
    town.lose(first)
    town.change(first.peers.here, state=BranchState.LEFT)
    town.publish("succeeded", "long")
    town.settle()
    assert heard_twice
    assert (town.counts(), town.missing()) == ({town.tasks + 1}, [])


def test_a_workflow_is_whole_in_the_copies_of_two_leaders(open_town):
    town = open_town(4)
    town.add()
    for _ in range(2):
        town.settle()
        town.run(2, group="g")
        town.settle()
        town.lose(town.leader)
    page = town.running[0].service.workflow_lists.page(TaskFilter(), None)
    assert ([each.progress.total for each in page.workflows], page.missing_branches) == ([4], [])


def earlier_history(directory, numbers):
    directory.mkdir()
    history = writer(directory)
    history.write([task(each, at=WALL_S - 9000 + each) for each in numbers], WALL_S)
    history._db.executescript("DROP TABLE volume; DROP TABLE spans")
    history.close()


def test_the_history_of_an_earlier_version_is_copied(open_town, tmp_path):
    earlier_history(tmp_path / "b1", range(5))
    town = open_town()
    town.lose(town["b1"])
    assert len(town["b2"].service.task_reports.recent(TaskFilter())) == 5


def test_copies_count_towards_the_size_and_the_oldest_tasks_go(open_town, tmp_path):
    earlier_history(tmp_path / "b1", range(3000))
    earlier_history(tmp_path / "b2", range(3000, 6000))
    bytes_max = int(1.8 * (tmp_path / "b1/tasks.sqlite").stat().st_size)
    town = open_town(bytes_max=bytes_max)
    for branch in ("b3", "b1"):
        town.lose(town[branch])
        town.settle()

    def fits():
        town.settle()
        store_of(town["b2"]).close()
        return sum(it.stat().st_size for it in (tmp_path / "b2").rglob("*.sqlite*")) <= bytes_max

    eventually(fits)
    kept = town["b2"].service.task_reports.count(TaskFilter()).count
    assert 3000 < kept < 6000
    assert town.missing() == [(-9000, -9000 + 5999 - kept, Reason.SIZE_LIMIT)]


def test_a_damaged_copy_is_sent_again(open_town):
    town = open_town()
    volume = store_of(town.leader).own
    (keeper,) = set(town.keepers(volume)) - {town.leader}
    store_of(keeper).close()
    store_of(keeper).path_of(volume.id).write_bytes(b"x" * 5000)
    town.run(2)
    town.settle()
    town.lose(town.leader)
    assert town.counts() == {2}


@pytest.mark.parametrize("is_heard", [True, False])
def test_a_stop_marks_the_history_as_copied_only_if_it_is(open_town, is_heard):
    town = open_town()
    first = town.leader
    telemetry, store = first.service.telemetry, store_of(first)
    (keeper,) = set(town.keepers(store.own)) - {first}
    town.lose(keeper)
    assert telemetry.copies.uncopied() == {store.own.id: True}
    town.run()
    town.cut.update(() if is_heard else town.houses)
    telemetry.stop(5.0)
    assert (store.directory / "all-copied").exists() == is_heard
