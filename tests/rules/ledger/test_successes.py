"""Joining the events of a task changes nothing but the cost."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import asdict, replace

from cyme.models.task_events import EXPIRED, TaskEvent, TaskEventKind, Usage, WorkerEvent
from cyme.watching.ledger import successes
from cyme.watching.ledger.successes import Detail, Successes, affordable_detail
from cyme.watching.ledger.task_stats import TaskLedger

LIFE = ("received", "started", "succeeded")
BEAT = WorkerEvent("w1", 9.0, online=True, active=1)


def life(kinds=LIFE, uuid="u", node="w1", **more):
    first = {"name": "add", "args": "[1]", "root": "r", "parent": "p", "plan": "[]", "call": 3}
    fields = {
        "sent": first | more,
        "received": first | {"outer_group": "o"} | more,
        "started": {"group": "g"},
        "succeeded": {"runtime_s": 0.5, "usage": Usage(0.1, 1024, 512)},
    }
    return [
        TaskEvent(TaskEventKind(kind), uuid, node, at, pid=7, **fields.get(kind, {}))
        for at, kind in enumerate(kinds, 1)
    ]


def state_after(events, *, is_joined):
    ledger = TaskLedger()
    arrivals = []
    for each in Successes(ledger.recents.find).join(events, 99) if is_joined else events:
        is_batch = isinstance(each, list)
        tasks = ledger.take_successes(each, 10.0) if is_batch else [ledger.take(each, 10.0)]
        lasts = [events[-1] for events in each] if is_batch else [each]
        reported = zip(tasks, lasts, strict=True)
        arrivals += [task.uuid for task, last in reported if task and task.arrives_with(last)]
    ledger.take(WorkerEvent("w2", 20.0, online=True), 20.0)
    by_name = ledger.outcomes.by_name
    return (
        {each.uuid: asdict(each) | {"heard": 0, "is_joined": 0} for each in ledger.recents},
        sorted(arrivals),
        set(ledger.metrics.counts()),
        ledger.totals(20.0),
        {each.id: each for each in ledger.workers(20.0)},
        {name: (it.arrivals, it.succeeded, it.run_s, it.wait_s) for name, it in by_name.items()},
        dict(ledger.outcomes.by_worker),
        dict(ledger.outcomes.failed),
        ledger.metrics.counters.by_worker,
        {key: (it.up_to(), it.total) for key, it in ledger.metrics.runtimes.items()},
        {key: (it.up_to(), it.total) for key, it in ledger.metrics.waits.items()},
        {
            name: (it.cpu_s.up_to(), it.peak_bytes.up_to(), it.kept_bytes)
            for name, it in ledger.metrics.usage.items()
        },
    )


@pytest.mark.parametrize("more", [{}, {"queue": "q"}, {"name": ""}, {"retries": 1}], ids=str)
@given(kinds=st.lists(st.sampled_from([*LIFE, "sent", "failed", "retried"]), max_size=6))
@example(kinds=LIFE)
@example(kinds=("sent", *LIFE))
@example(kinds=("received", "sent", "started", "succeeded", *LIFE))
@example(kinds=("received", "started", "failed"))
def test_the_ledger_is_the_same_with_joined_events(more, kinds):
    events = life(uuid="first", **more) + life(kinds, **more)
    assert state_after(events, is_joined=True) == state_after(events, is_joined=False)


@given(
    st.lists(
        st.fixed_dictionaries(
            {
                "kinds": st.sampled_from([LIFE, ("sent", *LIFE), (*LIFE[:2], "failed")]),
                "name": st.sampled_from(["add", "mul"]),
                "queue": st.sampled_from(["", "q", "r"]),
                "node": st.sampled_from(["w1", "w2"]),
            }
        ),
        max_size=25,
    )
)
def test_the_ledger_is_the_same_with_successes_that_are_counted_together(tasks):
    events = [BEAT, WorkerEvent("w2", 9.0, online=True, release="v2")]
    events += [
        event for number, task in enumerate(tasks) for event in life(uuid=str(number), **task)
    ]
    assert state_after(events, is_joined=True) == state_after(events, is_joined=False)


def test_a_success_ends_the_failure_and_the_wait_of_its_id():
    ledger = TaskLedger()
    failure = TaskEvent(TaskEventKind.FAILED, "u", "w1", 0.0, name="add", exception=EXPIRED)
    ledger.take(failure, 1.0)
    ledger.recents.expect("u")
    outcomes = ledger.outcomes
    assert [*outcomes.failed, *outcomes.not_run, *ledger.recents.awaited] == ["u"] * 3
    ledger.take_successes([life(uuid="other"), life()], 2.0)
    assert [*outcomes.failed, *outcomes.not_run, *ledger.recents.awaited] == []


def test_a_failure_overtakes_only_the_successes_of_other_names():
    a, c = life(uuid="a"), life(uuid="c")
    other = [replace(each, name=each.name and "other") for each in life(uuid="other")]
    *begun, failure = life((*LIFE[:2], "failed"), "bad")
    passed = Successes(lambda _: False).join([*a, *other, *begun, failure, *c], 0)
    assert list(passed) == [*begun, [a], failure, [other, c]]


def test_a_failure_of_an_unknown_name_overtakes_no_success():
    [failure] = life(("failed",), "bad")
    assert list(Successes(lambda _: False).join([*life(), failure], 0)) == [[life()], failure]


def test_successes_wait_for_the_end_of_their_burst_within_a_bound(monkeypatch):
    monkeypatch.setattr(successes, "JOINED_MAX", 2)
    joining = Successes(lambda _: False)
    a, b, c, d = (life(uuid=each) for each in "abcd")
    assert list(joining.join(a, 0, is_last=False)) == []
    assert list(joining.join(b, 0, is_last=False)) == [[a, b]]
    assert list(joining.join([*c, BEAT, *d], 0, is_last=False)) == [[c], BEAT]
    assert list(joining.release(0)) == [[d]]


def test_the_successes_of_many_names_do_not_wait_for_the_end_of_their_burst():
    names = [str(number) for number in range(successes.JOINED_NAMES_MAX)]
    tasks = [[replace(it, name=it.name and name) for it in life(uuid=name)] for name in names]
    events = [each for task in tasks for each in task]
    assert list(Successes(lambda _: False).join(events, 0, is_last=False)) == [tasks]


def test_a_second_run_of_a_task_is_not_joined_with_the_first():
    first, again = life(), life()[:1]
    assert list(Successes(lambda _: False).join(first + again, 0)) == [[first], *again]


def test_a_task_waits_for_its_end_only_while_none_is_released():
    joining, events = Successes(lambda _: False), life()
    assert list(joining.join([*events[:2], BEAT], 0)) == [BEAT]
    assert list(joining.join(events[2:], 0)) == [[events]]
    assert list(joining.join([*events[:2], BEAT], 9)) == [*events[:2], BEAT]


def test_a_task_that_became_known_meanwhile_is_not_joined():
    known, events = set(), life()
    joining = Successes(known.__contains__)
    assert list(joining.join(events[:2], 0)) == []
    known.add("u")
    assert list(joining.join(events[2:], 0)) == events


def test_after_a_gap_only_a_further_event_lets_a_task_pass(monkeypatch):
    monkeypatch.setattr(successes, "WAITING_MAX", 2)
    joining = Successes(lambda _: False)
    a, b, c, d, e = (life(uuid=each) for each in "abcde")
    assert list(joining.join([a[0], b[0], c[0]], 0)) == [a[0]]
    joining.note_gap()
    assert list(joining.join(b[1:], 9)) == [[b]]
    assert list(joining.join([d[0], e[0]], 0)) == []
    joining.note_gap()
    assert list(joining.join(c[1:], 9)) == c[1:]


def test_only_an_unread_gap_leaves_a_doubt_about_other_tasks():
    ledger = TaskLedger()
    ledger.take(*life(["started"]), 1.0)
    ledger.note_skipped(life(uuid="other"), 2.0)
    assert (ledger.shed, ledger.missed_at, ledger.ends_missed_at) == (3, 2.0, float("-inf"))
    assert [each.uuid for each in ledger.remove_open_tasks()] == ["u"]
    assert (len(ledger.recents), ledger.workers(2.0)[0].active) == (0, 0)


def test_the_detail_falls_with_the_age_or_the_size_of_the_backlog():
    falling = [Detail.ALL, Detail.COUNTS, Detail.NOTHING]
    assert [affordable_detail(lag_s, 0.0) for lag_s in (4, 6, 11)] == falling
    assert [affordable_detail(0.0, fill) for fill in (0.4, 0.6, 0.8)] == falling
