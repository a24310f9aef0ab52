"""Which group a worker is in, what it can do, and when a group is stored or forgotten."""

import pytest

from cyme.models.groups import GROUP_KEPT_S, LAST_WORKERS_MAX, Group
from cyme.models.names import group_name
from cyme.models.running_workers import Presence, RunningWorker, groups_of
from cyme.values import replace
from cyme.watching.watch import rules
from cyme.watching.watch.rules import NEW_WORKERS_PERIOD_S, UNCHANGED_PERIOD_S, group_changes

MAIL = Group(name="mail", queues=("mail",), slots=2, last_workers=("a@h",), seen_at=1000.0)


def worker(node="a@h", **more):
    return RunningWorker(**{"node": node, "broker": "", "state": "running", "seen_at": 0.0} | more)


def test_a_group_is_named_after_its_queues_unless_the_worker_names_it():
    assert group_name(["sms", "mail", "sms"]) == "mail+sms"
    assert group_name(["sms"], "texts") == "texts"
    assert group_name(["sms"], "..") == "(..)"


def test_the_newest_running_worker_describes_its_group():
    older = [worker(f"{n}@h", group="post", began_at=n, slots=1) for n in range(LAST_WORKERS_MAX)]
    new = worker("new@h", group="post", began_at=50.0, slots=8, lasting_queues=("sms", "mail"))
    ended = worker("ended@h", group="post", began_at=60.0, state=Presence.GONE)
    [group] = groups_of([new, ended, worker("unknown@h"), *older], 99.0).values()
    assert (group.name, group.queues, group.slots) == ("post", ("mail", "sms"), 8)
    assert group.last_workers == ("1@h", "2@h", "3@h", "4@h", "new@h")


@pytest.mark.parametrize(
    ("traits", "abilities"),
    [
        ({}, ()),
        ({"is_watched": True}, ("commands",)),
        ({"is_watched": True, "additions": ("failed-tasks",)}, ("retries", "commands")),
        ({"instance": "w1", "additions": ("limits",)}, ("limits", "logs", "restarts")),
    ],
)
def test_the_abilities_follow_from_the_additions_and_the_supervisor(traits, abilities):
    assert worker(**traits).abilities == abilities
    assert not worker(**traits).is_attached


@pytest.mark.parametrize(
    ("changes", "after_s", "is_stored"),
    [
        ({}, UNCHANGED_PERIOD_S - 1, False),
        ({}, UNCHANGED_PERIOD_S, True),
        ({"last_workers": ("b@h",)}, NEW_WORKERS_PERIOD_S - 1, False),
        ({"last_workers": ("b@h",)}, NEW_WORKERS_PERIOD_S, True),
        ({"queues": ("mail", "sms")}, 1.0, True),
        ({"name": "new"}, 1.0, True),
    ],
)
def test_a_changed_group_is_stored_at_once_and_its_workers_later(changes, after_s, is_stored):
    running = replace(MAIL, seen_at=MAIL.seen_at + after_s, **changes)
    due = group_changes({"mail": MAIL}, {running.name: running}, running.seen_at)
    assert due == ([running] if is_stored else [], [])


def test_a_group_is_forgotten_long_after_its_last_worker():
    end = MAIL.seen_at + GROUP_KEPT_S
    assert group_changes({"mail": MAIL}, {}, end).forgotten == []
    assert group_changes({"mail": MAIL}, {}, end + 1).forgotten == ["mail"]
    assert group_changes({"mail": MAIL}, {"mail": MAIL}, end + 1).forgotten == []


def test_a_group_at_zero_has_the_last_sign_of_its_last_worker():
    ended = [
        RunningWorker(node=node, group=group, seen_at=MAIL.seen_at + after_s)
        for node, group, after_s in (("z@h", "mail", 50), ("y@h", "mail", 9), ("x@h", "sms", 70))
    ]
    now = MAIL.seen_at + 99
    [stored] = group_changes({"mail": MAIL}, {}, now, ended).stored
    assert (stored.seen_at, stored.last_workers[-2:]) == (MAIL.seen_at + 50, ("y@h", "z@h"))
    assert group_changes({"mail": stored}, {}, now, ended).stored == []
    assert group_changes({"mail": MAIL}, {"mail": MAIL}, now, ended).stored == []


def test_the_oldest_empty_groups_give_way_to_new_ones(monkeypatch):
    monkeypatch.setattr(rules, "GROUPS_MAX", 2)
    stored = {"mail": MAIL, "old": replace(MAIL, name="old", seen_at=1.0)}
    running = {name: replace(MAIL, name=name) for name in "abc"}
    assert group_changes(stored, {"a": running["a"]}, 1000.0).forgotten == ["old"]
    assert group_changes(stored, running, 1000.0).stored == [running["a"], running["b"]]
