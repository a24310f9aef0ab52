import pytest

from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.task_events import WorkerEvent
from cyme.watching.ledger.heard_workers import DEPARTED_AFTER_S
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.workers.roster import Roster, WorkerPast


def test_an_expired_survey_has_no_time():
    roster = Roster()
    roster.note_answers({}, {}, 10.0, 11.0)
    assert roster.surveyed_at == 10.0
    roster.expire()
    assert roster.surveyed_at is None


def test_only_the_latest_survey_shows_whether_an_application_is_loading():
    roster = Roster()
    roster.note_answers({}, {}, 10.0, 11.0, awaits_load=True)
    assert roster.awaits_load
    roster.note_answers({}, {}, 20.0, 21.0)
    assert not roster.awaits_load


def test_a_worker_is_present_until_it_has_departed_and_does_not_answer():
    ledger = TaskLedger()
    for node in ("left@pod", "back@pod", "silent@pod"):
        ledger.take(WorkerEvent(node, 10.0, online=node == "silent@pod"), 10.0)
    roster = Roster()

    def present(now):
        heard = {each.node: each for each in ledger.present_workers(now)}
        return [each.node for each in roster.present(heard)]

    assert present(10.0 + DEPARTED_AFTER_S) == ["back@pod", "left@pod", "silent@pod"]
    heard = {each.node: each for each in ledger.workers(50.0)}
    roster.note_answers(heard, {"back@pod": WorkerProfile()}, 50.0, 51.0)
    assert present(51.0) == ["back@pod", "silent@pod"]
    assert len(ledger.workers(51.0)) == 3
    assert len(ledger.present_workers(51.0, since=10.0)) == 3
    assert len(ledger.present_workers(51.0, since=11.0)) == 1


def test_the_events_of_a_worker_name_its_release_before_its_answer_names_its_group():
    ledger = TaskLedger()
    ledger.take(WorkerEvent("a@pod", 10.0, online=True, release="v7"), 10.0)
    past = WorkerPast("a@pod", "a@pod", heard=ledger.workers(10.0)[0])
    assert (past.release, past.group) == ("v7", "")
    profile = WorkerProfile(lasting_queues=("mail",), announcement=Announcement(release="v8"))
    past = WorkerPast("a@pod", "a@pod", profile=profile)
    assert (past.release, past.group) == ("v8", "mail")


@pytest.mark.parametrize(
    ("active", "misses", "has_died"), [(1, 1, True), (0, 1, False), (1, 0, False)]
)
def test_a_worker_has_died_at_work_if_it_is_lost_with_a_running_task(active, misses, has_died):
    ledger = TaskLedger()
    ledger.take(WorkerEvent("a@pod", 10.0, online=True, active=active), 10.0)
    past = WorkerPast("a@pod", "a@pod", ledger.workers(10.0)[0], misses=misses, missed_at=20.0)
    assert past.has_died_at_work is has_died
