"""A watch takes a paused queue from plain workers, and gives it back to the same processes."""

from unittest.mock import create_autospec

import pytest

from cyme.errors import BrokerUnavailable, Conflict, Forbidden
from cyme.models.access import Caller, Role
from cyme.models.running_workers import Announcement, Presence
from cyme.store.groups import stored_groups
from cyme.store.pauses import QueuePause, Taking, stored_pauses
from cyme.values import replace
from cyme.watching.mirroring.entries import entry_of_pause
from cyme.watching.watch import pauses
from cyme.worker_protocol.stored_rules.documents import packed, pauses_document
from tests.controller.house import OPERATOR
from tests.doubles import recorder, spy, stub
from tests.support.brokers import FakeControl
from tests.watching.test_mirroring import Store
from tests.watching.workers.fleet import Fleet, watched  # noqa: F401 - a fixture
from tests.watching.workers.test_identity import send, stated

CALL = {"caller": OPERATOR, "timeout_s": 5.0}
ATTACHED = Announcement("shop", additions=frozenset({"pause", "rules"}))
CANCEL, ADD = "cancel_consumer", "add_consumer"


class Pods:
    """Workers that perform the commands of a pause, unless they are ``deaf``."""

    def __init__(self, fleet, monkeypatch):
        self.fleet, self.deaf = fleet, set()
        self._commands, self._began_at = [], {}
        self.ask = create_autospec(FakeControl.ask, side_effect=self._perform)
        monkeypatch.setattr(FakeControl, "ask", self.ask)

    def _perform(self, _control, nodes, command, arguments, **_):
        (queue,) = arguments.values()
        self._commands += [(command, node) for node in sorted(nodes)]
        workers = self.fleet.surveys.workers
        for node in workers.keys() & set(nodes) - self.deaf:
            queues = tuple(each for each in workers[node].queues if each != queue)
            queues += (queue,) if command == ADD else ()
            workers[node] = replace(workers[node], queues=queues, lasting_queues=queues)
        return {}

    def start(self, node, *queues, **profile):
        self._began_at[node] = self.fleet.clock.wall()
        self.fleet.joins(node, queues=queues, lasting_queues=queues, pid=1, **profile)

    def step(self):
        self.fleet.clock.advance(61)
        workers = self.fleet.surveys.workers
        for node, profile in workers.items():
            uptime_s = self.fleet.clock.wall() - self._began_at[node]
            workers[node] = replace(profile, uptime_s=uptime_s)
        self.fleet.service.watching.step()

    def pause(self):
        return self.fleet.service.queue_pauses.pause("shop", "mail", **CALL)

    def resume(self):
        return self.fleet.service.queue_pauses.resume("shop", "mail", **CALL)

    def commands(self):
        """Return the commands since the last call."""
        commands, self._commands = self._commands, []
        return commands

    def taken(self):
        return set(stored_pauses(self.fleet.records, "shop")["mail"].taken)


@pytest.fixture
def pods(watched, monkeypatch):  # noqa: F811
    pods = Pods(watched, monkeypatch)
    pods.start("a@h", "mail", "orders")
    pods.start("b@h", "orders")
    pods.step()
    return pods


def test_only_the_plain_workers_of_the_queue_and_the_app_get_commands(pods):
    pods.start("attached@h", "mail", announcement=ATTACHED)
    pods.start("earlier@h", "mail", announcement=replace(ATTACHED, additions=frozenset({"rules"})))
    pods.start("other@h", "mail", announcement=Announcement("billing"))
    pods.start("fanout@h", "mail", published_queues=("mail",))
    pods.step()
    note, is_partial = pods.pause()
    assert is_partial
    assert note.startswith("a@h and earlier@h cannot read the pause")
    assert "fanout@h keeps consuming" in note
    pods.step()
    assert pods.commands() == [(CANCEL, "a@h"), (CANCEL, "earlier@h")]
    pods.resume()
    pods.step()
    assert pods.commands() == [(ADD, "a@h"), (ADD, "earlier@h")]
    assert pods.taken() == set()


@pytest.mark.parametrize("announcement", [Announcement(), ATTACHED])
def test_a_deletion_resumes_no_worker(pods, announcement):
    pods.start("a@h", "mail", "orders", announcement=announcement)
    pods.step()
    pods.pause()
    pods.step()
    with pytest.raises(Conflict, match="a@h would consume from it again"):
        pods.fleet.service.queue_pauses.delete("shop", "mail", force=True, **CALL)
    pods.step()
    assert pods.fleet.records.app("shop").paused_queues == ("mail",)
    assert (ADD, "a@h") not in pods.commands()


def test_a_deletion_says_that_the_queue_will_come_back(pods):
    done = pods.fleet.service.queue_pauses.delete("shop", "mail", **CALL)
    assert done.is_partial
    assert done.note == "The watch declares 'mail' again, because a@h consumes from it."
    pods.step()
    assert pods.fleet.records.queue("shop", "mail")


def test_a_paused_worker_keeps_its_queues_and_its_group(pods):
    assert not pods.pause().is_partial
    pods.step()
    worker = pods.fleet.listed()["a@h"]
    assert (sorted(worker.queues), worker.group) == (["mail", "orders"], "mail+orders")
    assert stored_groups(pods.fleet.records, "shop").keys() == {"mail+orders", "orders"}


def test_a_watch_with_an_empty_disk_reads_the_pauses_before_it_stores_a_group(monkeypatch, request):
    store = Store()
    fleet = Fleet("shop", open_rules=store.open)
    request.addfinalizer(fleet.stop)
    taken = {"a@h": Taking(pid=1, at=round(fleet.clock.wall()))}
    entry = entry_of_pause(QueuePause(queue="mail", is_paused=True, at=1, taken=taken))
    store.replace(pauses_document("shop"), (), packed({"mail": entry}))
    pods = Pods(fleet, monkeypatch)
    pods.start("a@h", "orders")
    store.error = BrokerUnavailable("It is slow.")
    pods.step()
    assert not stored_groups(fleet.records, "shop")
    store.error = None
    pods.step()
    assert stored_groups(fleet.records, "shop").keys() == {"mail+orders"}


def test_a_new_and_a_restarted_worker_lose_the_queue_too(pods):
    pods.pause()
    pods.step()
    pods.commands()
    pods.start("a@h", "mail")
    pods.start("c@h", "mail")
    pods.step()
    assert pods.commands() == [(CANCEL, "a@h"), (CANCEL, "c@h")]


def test_a_later_process_of_the_same_name_gets_no_queue_that_it_never_had(pods):
    pods.pause()
    pods.step()
    pods.commands()
    pods.start("a@h", "orders")
    pods.step()
    assert pods.fleet.listed()["a@h"].group == "orders"
    pods.resume()
    pods.step()
    assert (pods.commands(), pods.taken()) == ([], set())


def test_a_resume_also_undoes_a_command_that_the_worker_has_not_performed_yet(pods):
    pods.deaf.add("a@h")
    pods.pause()
    pods.resume()
    assert (pods.commands(), pods.taken()) == ([(CANCEL, "a@h"), (ADD, "a@h")], {"a@h"})


def test_a_silent_worker_gets_its_queue_back_when_it_answers(pods):
    pods.pause()
    pods.step()
    pods.commands()
    profile = pods.fleet.surveys.workers.pop("a@h")
    pods.resume()
    pods.step()
    assert pods.commands() == []
    pods.fleet.surveys.workers["a@h"] = profile
    pods.step()
    pods.step()
    assert (pods.commands(), pods.taken()) == ([(ADD, "a@h")], set())


def test_a_worker_is_noted_although_the_command_fails(pods):
    pods.ask.side_effect = BrokerUnavailable("The broker is away.")
    assert "Plain workers miss this change" in pods.pause().note
    assert pods.taken() == {"a@h"}


def test_a_worker_that_cannot_be_remembered_keeps_the_queue(pods, monkeypatch):
    monkeypatch.setattr(pauses, "TAKEN_MAX", 1)
    pods.pause()
    pods.start("c@h", "mail")
    pods.step()
    assert (pods.commands(), pods.taken()) == ([(CANCEL, "a@h")], {"a@h"})
    pods.fleet.leaves("a@h")
    pods.step()
    assert (pods.commands(), pods.taken()) == ([(CANCEL, "c@h")], {"c@h"})


def test_a_viewer_pauses_nothing(pods):
    with pytest.raises(Forbidden):
        pods.fleet.service.queue_pauses.pause(
            "shop", "mail", caller=Caller(Role.VIEWER, "anna"), timeout_s=5.0
        )


def test_a_viewer_causes_no_request_to_the_broker(request):
    store = Store()
    opened = recorder(store.open, side_effect=store.open)
    fleet = Fleet("shop", open_rules=opened)
    request.addfinalizer(fleet.stop)
    fleet.declare("mail")
    with pytest.raises(Forbidden):
        fleet.viewer.queue_pauses.pause("shop", "mail")
    opened.assert_not_called()


def test_the_pause_of_an_app_that_is_not_watched_asks_no_worker(unwatched):
    unwatched.declare("mail")
    unwatched.answers(queues=("mail",), lasting_queues=("mail",))
    assert unwatched.operator.queue_pauses.pause("shop", "mail") == ("", False)
    assert unwatched.operator.queue_pauses.resume("shop", "mail") == ("", False)
    assert unwatched.surveys.pings == 0


def test_a_finished_resume_needs_no_further_look_at_the_workers(pods):
    pods.pause()
    pods.step()
    pods.resume()
    pods.step()
    looked = spy(pods.fleet.running_workers, "watched")
    pods.fleet.service.queue_pauses.keep("shop")
    looked.assert_not_called()


def test_a_worker_that_is_only_heard_gets_no_command_before_its_first_answer(pods):
    pods.pause()
    pods.step()
    pods.commands()
    send(pods.fleet, "worker-online", stated=stated("a1", queue="mail"), freq=600.0)
    pods.fleet.service.queue_pauses.keep("shop")
    assert (pods.commands(), pods.taken()) == ([], {"a@h"})


def test_a_worker_keeps_the_queue_if_its_loss_cannot_be_stored(pods):
    stub(pods.fleet.service.queue_pauses._pauses, "note_taken", side_effect=Conflict("No room."))
    assert "No room." in pods.pause().note
    assert pods.commands() == []


def test_a_worker_is_remembered_until_an_answer_shows_its_queue_again(pods):
    pods.pause()
    pods.step()
    pods.deaf.add("a@h")
    pods.resume()
    pods.fleet.service.queue_pauses.keep("shop")
    assert pods.taken() == {"a@h"}


def test_a_worker_that_has_died_makes_room_for_one_that_runs(pods, monkeypatch):
    monkeypatch.setattr(pauses, "TAKEN_MAX", 1)
    pods.pause()
    pods.start("c@h", "mail")
    pods.step()
    workers = pods.fleet.running_workers
    known = {each.node: each for each in workers.watched()}
    dead = replace(known["a@h"], state=Presence.GONE, is_lost=True)
    stub(workers, "watched", return_value=[dead, known["c@h"]])
    pods.fleet.service.queue_pauses.keep("shop")
    assert pods.taken() == {"c@h"}
