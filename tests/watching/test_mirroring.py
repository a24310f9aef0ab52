"""Unrelated branches merge their limits and cancelled ids through one broker."""

from contextlib import nullcontext
from itertools import count
from random import Random
from uuid import uuid4

import pytest

from cyme.errors import BrokerRefused, BrokerUnavailable
from cyme.models.limits import TaskLimit
from cyme.models.names import WATCHED_APP as APP
from cyme.models.records import Broker
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.watching.cancelling.file import CANCELLED_RETENTION_S
from cyme.watching.mirroring import loop, merging
from cyme.watching.mirroring.entries import fitting
from cyme.worker_protocol.limits.definitions import Limit
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    DEFAULT_APP,
    limit_of,
    limits_document,
    merged_ids,
    merged_limits,
    merged_pauses,
    packed,
    pauses_document,
    unpacked,
)
from tests.controller.house import BROKER, OPERATOR, House
from tests.doubles import double, recorder
from tests.watching.limits.test_limits import Reader

CALL = {"caller": OPERATOR, "timeout_s": 5.0}


class Store:
    """A ``RuleStore`` in memory, at a broker that has seen an attached worker."""

    def __init__(self):
        self.documents = {CANCELLED_DOCUMENT: {"mark": packed({})}}
        self.ids, self.room, self.connections, self.error = count(), 2**22, 0, None

    def open(self, _broker, _timeout_s):
        self.connections += 1
        if self.error:
            raise self.error
        return nullcontext(self)

    def exists(self, document):
        return document in self.documents

    def version(self, document):
        return set(self.read(document))

    def read(self, document):
        return self.documents.get(document, {})

    def replace(self, document, ids, snapshot):
        kept = {name: each for name, each in self.read(document).items() if name not in ids}
        self.documents[document] = kept | {next(self.ids): snapshot}

    def room_bytes(self, _own_bytes):
        return self.room


@pytest.fixture
def store():
    return Store()


@pytest.fixture
def new_branch(store):
    houses = []

    def new(watched_app=APP):
        houses.append(House(open_rules=store.open, limit_reader=Reader(), watched_app=watched_app))
        houses[-1].admin.apps.put(APP, {})
        return houses[-1]

    yield new
    for each in houses:
        each.stop()


def settle(store, *branches):
    """Merge on all branches, and check that they then stop writing."""
    for is_last in (False, True):
        before = dict(store.documents)
        for each in branches * 2:
            each.clock.advance(61)
            each.service.mirroring.step()
        assert not is_last or store.documents == before


def limit(branch, task="pay", **changes):
    branch.service.limits.put(APP, task, changes, **CALL)


def cancel(branch, number):
    branch.clock.advance(1)
    ids = {str(uuid4()) for _ in range(number)}
    branch.cancelled.add(dict.fromkeys(ids, branch.clock.wall()))
    return ids


def stored_ids(store):
    return set(merged_ids(unpacked(store.read(CANCELLED_DOCUMENT))))


def test_a_worker_without_a_name_belongs_to_the_watched_app():
    assert DEFAULT_APP == APP


def test_a_branch_with_an_empty_disk_takes_the_rules_over_and_restores_them(store, new_branch):
    old, new = new_branch(), new_branch()
    limit(old, at_once=2, rate="5/10s", per="tenant")
    ids = cancel(old, 3)
    settle(store, old, new)
    assert new.service.limits.all(APP) == old.service.limits.all(APP) != []
    store.documents.clear()
    settle(store, new)
    assert stored_ids(store) == ids
    assert merged_limits(unpacked(store.read(limits_document(APP))))["pay"]["starts"] == 5


def test_a_change_builds_on_the_stored_limit_and_wins_with_a_slow_clock(store, new_branch):
    old, new = new_branch(), new_branch()
    old.clock.advance(86_400)
    limit(old, at_once=2)
    settle(store, old)
    limit(new, rate="1/m")
    settle(store, old, new)
    assert old.service.limits.all(APP) == [TaskLimit(task="pay", at_once=2, rate="1/m")]
    new.service.limits.delete(APP, "pay", **CALL)
    settle(store, old, new)
    assert old.service.limits.all(APP) == new.service.limits.all(APP) == []


def test_a_quiet_branch_connects_rarely_and_at_once_for_a_new_worker(store, new_branch):
    ids = cancel(branch := new_branch(), 1)
    settle(store, branch)
    before = store.connections
    store.documents.clear()
    branch.clock.advance(20)
    branch.service.mirroring.step()
    assert store.connections == before
    branch.surveys.workers = {"pod@a": WorkerProfile()}
    branch.service.running_workers.unsupervised()
    branch.service.mirroring.step()
    assert stored_ids(store) == ids


def test_the_fields_of_a_later_version_stay(store, new_branch):
    entry = TaskLimit(task="pay", at_once=1).for_workers(APP) | {"rate": None, "at": 5, "zone": 1}
    store.replace(limits_document(APP), (), packed({"pay": entry}))
    branch = new_branch()
    limit(branch, "other", at_once=1)
    settle(store, branch)
    assert merged_limits(unpacked(store.read(limits_document(APP))))["pay"] == entry
    assert branch.service.limits.get(APP, "pay").version == 1


def test_a_small_broker_gets_the_latest_ids_and_the_caller_a_warning(store, new_branch):
    store.room, one, other = 10_000, new_branch(), new_branch()
    cancel(one, 1_000)
    latest = cancel(one, 10)
    settle(store, one, other)
    assert latest < stored_ids(store)
    assert sum(map(len, store.read(CANCELLED_DOCUMENT).values())) <= store.room
    left_out = 1_010 - len(stored_ids(store))
    assert f"no room for {left_out} cancelled ids" in one.service.mirroring.store(BROKER)


def test_a_broker_of_instances_gets_only_the_limits_and_only_once(store, new_branch):
    store.documents.clear()
    limit(branch := new_branch(watched_app=None), at_once=1)
    cancel(branch, 1)
    branch.service.mirroring.store(BROKER)
    before = store.connections
    settle(store, branch)
    assert (list(store.documents), store.connections) == ([limits_document(APP)], before)


def test_a_branch_takes_over_no_ids_from_a_broker_that_it_does_not_watch(store, new_branch):
    watch, other = new_branch(), new_branch(watched_app=None)
    limit(other, at_once=1)
    theirs, own = cancel(watch, 1), cancel(other, 1)
    settle(store, watch, other)
    assert (stored_ids(store), set(other.cancelled.moments)) == (theirs | own, own)


def test_a_refusal_matters_only_with_attached_workers(store, new_branch):
    store.error = BrokerRefused("No.")
    limit(branch := new_branch(), at_once=1)
    announcement = Announcement(additions=frozenset({"rules"}))
    branch.surveys.workers = {"pod@a": WorkerProfile(announcement=announcement)}
    branch.service.running_workers.unsupervised()
    with pytest.raises(BrokerRefused):
        limit(branch, at_once=2)


def test_the_warning_of_a_limit_names_the_workers_that_would_run_its_task(new_branch):
    branch = new_branch()
    branch.surveys.workers = {"old@a": WorkerProfile(registered=("pay",)), "b@b": WorkerProfile()}
    branch.service.running_workers.unsupervised()
    assert branch.service.limits.warning(APP, "pay").startswith("old@a ignores the limit")


def store_limit(store, at, **fields):
    entry = TaskLimit(task="pay", **fields).for_workers(APP) | {"rate": None, "at": at}
    store.replace(limits_document(APP), (), packed({"pay": entry}))


def announce(branch, app=""):
    announcement = Announcement(app, additions=frozenset({"rules"}))
    branch.surveys.workers = {"pod@a": WorkerProfile(announcement=announcement)}
    branch.service.running_workers.unsupervised()


def test_each_stored_change_is_recorded_once_with_its_own_time(store, new_branch):
    branch = new_branch()
    for at, at_once in ((500, None), (1500, 1), (2500, 2), (3500, None)):
        store_limit(store, at, at_once=at_once)
        settle(store, branch)
    assert branch.kinds()[1:] == ["limit.created", "limit.changed", "limit.deleted"]
    assert [each.updated_at for each in branch.records.policies_of(APP)] == [3.5]


def test_a_watch_takes_limits_over_without_a_worker_but_not_while_fenced(store, new_branch):
    store.documents.clear()
    store_limit(store, 5, at_once=1)
    branch = new_branch()
    for is_fenced in (True, False):
        branch.members.fenced = is_fenced
        assert branch.service.mirroring.store(BROKER) == ""
        assert bool(branch.service.limits.all(APP)) is not is_fenced


def test_the_limits_of_an_unwatched_app_are_taken_over_once_a_worker_names_it(store, new_branch):
    store_limit(store, 5, at_once=1)
    limit(branch := new_branch(watched_app=None), "own", at_once=1)
    settle(store, branch)
    assert len(branch.service.limits.all(APP)) == 1
    announce(branch)
    settle(store, branch)
    assert len(branch.service.limits.all(APP)) == 2


@pytest.mark.parametrize(
    ("error", "is_repeated"), [(BrokerUnavailable, True), (BrokerRefused, False)]
)
def test_a_changed_limit_is_stored_after_an_outage_but_not_after_a_refusal(
    store, new_branch, monkeypatch, error, is_repeated
):
    rounds = double(loop.PeriodicTask)
    monkeypatch.setattr(loop, "PeriodicTask", recorder(loop.PeriodicTask, return_value=rounds))
    store.documents.clear()
    branch = new_branch(watched_app=None)
    mirroring = branch.service.mirroring
    mirroring.start()
    branch.admin.apps.put("blog", {})
    branch.operator.scaling.put(APP, {"max": 1})
    settle(store, branch)
    assert (rounds.wake.called, store.connections) == (False, 0)
    mirroring.store(BROKER)
    store.error = error("No.")
    limit(branch, at_once=1)
    mirroring.step()
    store.error, store.connections = None, 0
    settle(store, branch)
    assert (rounds.wake.called, store.connections) == (True, is_repeated)


def test_a_failed_round_is_logged_where_workers_are_attached(store, new_branch, caplog):
    settle(store, branch := new_branch())
    assert "cannot store" not in caplog.text
    store.error = BrokerUnavailable("It is away.")
    settle(store, branch)
    assert "misses the latest changes. It is away." in caplog.text


def test_a_loss_that_the_version_hides_is_repaired_at_the_next_comparison(store, new_branch):
    store.version = lambda _document: "same"
    ids = cancel(branch := new_branch(), 1)
    branch.service.mirroring.step()
    quiet_s = loop.QUIET_MIRROR_PERIOD_S
    for passed_s, expected in (
        (merging.COMPARE_PERIOD_S - quiet_s, set()),
        (quiet_s, ids),
        (9999, ids),
    ):
        store.documents.clear()
        branch.clock.advance(passed_s)
        branch.service.mirroring.step()
        assert stored_ids(store) == expected


def test_only_ids_with_a_believable_time_are_taken_over_and_a_later_one_renews(store, new_branch):
    [own] = cancel(branch := new_branch(), 1)
    now = branch.clock.wall()
    valid = {own: now + 0.5, "recent": now - CANCELLED_RETENTION_S + 60}
    invalid = {
        "old": now - CANCELLED_RETENTION_S - 1,
        "ahead": now + merging.CANCEL_AHEAD_S_MAX + 1,
    }
    ids = {name: round(at * 1000) for name, at in (valid | invalid).items()}
    store.replace(CANCELLED_DOCUMENT, (), packed(ids))
    branch.service.mirroring.step()
    assert dict(branch.cancelled.moments) == valid


def test_a_broker_that_cannot_keep_rules_is_left_alone(store, new_branch):
    assert (new_branch().service.mirroring.store(Broker("sqs://")), store.connections) == ("", 0)


def test_the_ids_that_fit_do_not_depend_on_their_order():
    chance = Random(1)
    ids = [(chance.randbytes(16).hex(), 1000 + number // 100) for number in range(1000)]
    shuffled = chance.sample(ids, len(ids))
    assert fitting(dict(shuffled), 10_000) == fitting(dict(ids), 10_000)


def paused(*branches):
    return [each.records.app(APP).paused_queues for each in branches]


def test_a_pause_reaches_other_branches_and_a_resume_wins_with_a_slow_clock(store, new_branch):
    old, new = new_branch(), new_branch()
    old.clock.advance(86_400)
    old.admin.queues.put(APP, "mail")
    old.service.queue_pauses.pause(APP, "mail", **CALL)
    assert merged_pauses(unpacked(store.read(pauses_document(APP))))["mail"]["is_paused"]
    assert old.service.scaling.pause_of(APP) is None
    settle(store, old, new)
    assert paused(old, new) == [("mail",)] * 2
    store.documents.clear()
    settle(store, new)
    assert store.exists(pauses_document(APP))
    new.service.queue_pauses.resume(APP, "mail", **CALL)
    settle(store, old, new)
    assert paused(old, new) == [()] * 2


def test_a_branch_with_an_empty_disk_can_resume_at_once(store, new_branch):
    old, new = new_branch(), new_branch()
    old.admin.queues.put(APP, "mail")
    old.service.queue_pauses.pause(APP, "mail", **CALL)
    new.service.queue_pauses.resume(APP, "mail", **CALL)
    settle(store, old, new)
    assert paused(old, new) == [()] * 2


def test_the_deletion_of_a_queue_ends_its_stored_pause(store, new_branch):
    branch = new_branch()
    branch.admin.queues.put(APP, "mail")
    branch.service.queue_pauses.pause(APP, "mail", **CALL)
    branch.admin.queues.delete(APP, "mail")
    settle(store, branch)
    assert not merged_pauses(unpacked(store.read(pauses_document(APP))))["mail"]["is_paused"]


def test_a_pause_that_the_broker_has_missed_says_so_and_is_stored_later(store, new_branch):
    branch = new_branch()
    branch.admin.queues.put(APP, "mail")
    settle(store, branch)
    store.error = BrokerUnavailable("The broker is away.")
    assert "Attached workers miss" in branch.service.queue_pauses.pause(APP, "mail", **CALL).note
    store.error = None
    settle(store, branch)
    assert store.exists(pauses_document(APP))


@pytest.mark.parametrize("only", [None, "tenant=acme"])
@pytest.mark.parametrize("at_once", [None, 2])
def test_the_pause_of_a_task_outlasts_its_watch_and_keeps_the_limit(
    store, new_branch, only, at_once
):
    first = new_branch()
    if at_once:
        limit(first, at_once=at_once)
    paused = first.service.limits.pause(APP, "pay", only, **CALL)
    settle(store, first)
    [entry] = merged_limits(unpacked(store.read(limits_document(APP)))).values()
    assert entry["at_once"] == at_once, "a worker of Cyme 0.5 would drop an entry with a zero"
    assert limit_of(APP, "pay", entry) == Limit.of(paused.for_workers(APP))

    second = new_branch()
    settle(store, second)
    assert second.service.limits.stored(APP, "pay") == paused
    assert "limit.paused" in second.kinds()
    second.service.limits.resume(APP, "pay", only, **CALL)
    settle(store, second, first)
    assert first.service.limits.stored(APP, "pay") == TaskLimit(task="pay", at_once=at_once)
