"""A worker that runs is told what it lacks, and judged by its silence."""

import pytest

from cyme.hosting.supervisor.rules import decide
from cyme.hosting.supervisor.rules.running import ANSWERS, COMES_BACK, HELD_UP, WORKS, refusals
from cyme.hosting.supervisor.rules.state import (
    AddConsumer,
    Autoscale,
    CancelConsumer,
    Memory,
    Signal,
)
from cyme.models.status import InstanceState
from cyme.models.workers import Report
from cyme.values import replace
from tests.rules.supervisor.walk import (
    ALIVE,
    CHANGED,
    DESIRED,
    KILLED,
    OK,
    PAUSED,
    PROCESS,
    SOLO,
    Walk,
    running,
    sees,
    wants,
)

GREEN = replace(SOLO, runs_greenlets=True)


def consumes(*queues):
    return Report(queues=frozenset(queues), order=queues, limits=(1, 1))


# --- queues and limits ---------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("report", "desired", "actions"),
    [
        (consumes("dq.w"), wants(a="", b=""), (AddConsumer("a"), AddConsumer("b"))),
        (consumes("dq.w", "old"), DESIRED, (CancelConsumer("old"),)),
        (consumes(), DESIRED, (AddConsumer("dq.w"),)),
        (consumes("dq.w", "w@b1.dq", "customer7"), DESIRED, ()),  # its application has it do that
        (replace(OK, limits=(3, 9)), DESIRED, (Autoscale(1, 1),)),
        (replace(OK, limits=None), DESIRED, ()),
        (replace(OK, limits=(3, 9)), replace(DESIRED, limits=None), ()),
    ],
)
def test_a_worker_is_sent_what_it_lacks(report, desired, actions):
    walk = Walk(desired, decide.adopted(PROCESS, DESIRED, 0.0, {"dq.w", "old"}))
    assert walk.hear(report) == actions


@pytest.mark.parametrize(
    ("actual", "cancelled", "added"),
    [("cba", "", ""), ("cxbya", "", ""), ("cb", "", "a"), ("ba", "ab", "cba"), ("abc", "ab", "ba")],
)
def test_ranked_queues_are_added_again_from_the_first_that_is_out_of_order(
    actual, cancelled, added
):
    desired = replace(wants(c="", b="", a=""), order=("dq.w", *"cba"))
    walk = Walk(desired, decide.adopted(PROCESS, desired, 0.0, desired.queues))
    actions = walk.hear(consumes("dq.w", *actual))
    assert actions == (*map(CancelConsumer, cancelled), *map(AddConsumer, added))
    walk.commanded()
    assert walk.see(sees()) == ()


def test_the_order_of_queues_without_a_rank_changes_no_worker():
    walk = running(wants(b="", a=""))
    walk.commanded()
    assert walk.hear(consumes("a", "b", "dq.w")) == ()


def test_a_worker_is_commanded_once_and_believed_after_that():
    walk = running()
    walk.desired = replace(wants(a=""), limits=(2, 9))
    commands = (AddConsumer("a"), Autoscale(2, 9))
    assert walk.see(sees()) == commands
    assert walk.hear() == (), "it is being told"
    walk.commanded()
    for later_s in (0.0, 0.9):
        asked_at = walk.now + later_s
        assert walk.see(sees(report=OK, asked_at=asked_at)) == (), "it may take a second to do it"
    assert walk.hear() == commands


def test_what_it_consumes_from_is_not_known_after_a_command_that_failed():
    walk = running(wants(a=""))
    walk.commanded(is_sure=False)
    assert walk.see(sees()) == ()
    assert walk.hear() == (AddConsumer("a"),)


def test_what_it_left_as_it_was_asked_to_is_its_applications_from_then_on():
    walk = Walk(memory=decide.adopted(PROCESS, DESIRED, 0.0, {"dq.w", "a"}))
    both, done = consumes("dq.w", "a"), []
    for report in (both, both, OK, both):  # the first cancelling was in vain
        done.append(walk.hear(report))
        walk.commanded()
    assert done == [(CancelConsumer("a"),), (CancelConsumer("a"),), (), ()]


def test_a_queue_that_did_harm_is_kept_from_it_until_its_declaration_changes():
    walk = running()
    walk.desired = wants(bad="v1")
    assert walk.see(sees()) == (AddConsumer("bad"),)
    walk.see(sees(KILLED))
    assert "'bad'" in walk.reason
    walk.start()
    assert walk.hear() == ()
    walk.desired = wants(bad="v2")
    assert walk.hear() == (AddConsumer("bad"),)
    walk.see(sees(KILLED), at=walk.now + 11)
    assert walk.memory.quarantined["bad"][0] == "v1", "it died of something else"


def test_a_refused_queue_is_kept_from_it_if_it_is_still_desired():
    assert decide.queue_refused(DESIRED, Memory(), "gone", "no").memory == Memory()
    refused = decide.queue_refused(wants(bad="v1"), Memory(), "bad", "no").memory
    assert (refused.queues, refused.quarantined["bad"][0]) == (None, "v1")


def test_a_queue_that_the_broker_has_otherwise_is_reported_until_it_fits():
    memory = decide.queue_differs(Memory(), "dq.w", "its priority is 3").memory
    (why,) = refusals(DESIRED, memory)
    assert "its priority is 3" in why
    again = decide.queue_differs(memory, "dq.w", "its priority is 3")
    assert (again.memory, again.events) == (memory, ())
    assert refusals(DESIRED, decide.queue_differs(Memory(), "gone", "odd").memory) == []
    assert decide.queue_fits(memory, "dq.w").differing == {}
    assert decide.queue_fits(memory, "other") is memory


# --- silence -------------------------------------------------------------------------------------


def ask_in_vain(walk, process_status=ALIVE, *, until_s, is_busy=False, **seen):
    """Ask every ten seconds until something is done; return that, and how long it took."""
    began = walk.now
    while walk.now < began + until_s:
        walk.now += 10
        status = replace(process_status, cpu_s=walk.now) if is_busy else process_status
        if actions := walk.see(sees(status, asked_at=walk.now - 1, **seen)):
            return actions, walk.now - began
    return (), until_s


@pytest.mark.parametrize(
    ("desired", "seen", "after_s", "testimony"),
    [
        (DESIRED, {}, 70, "idle"),
        (DESIRED, {"process_status": PAUSED}, 70, "paused"),
        (DESIRED, {"is_busy": True}, 310, "busy"),
        (SOLO, {"process_status": PAUSED}, 70, "paused"),
        (GREEN, {"process_status": replace(ALIVE, waits_for_events=True)}, 70, "idle"),
    ],
)
def test_a_worker_is_hung_when_its_process_shows_it_too(desired, seen, after_s, testimony):
    walk = running(desired)
    assert ask_in_vain(walk, until_s=1000, **seen) == ((Signal("TERM"),), after_s)
    assert testimony in walk.reason
    assert walk.memory.record.failures == 1


def test_missed_answers_are_shown_and_forgotten_when_it_answers():
    walk = running()
    ask_in_vain(walk, until_s=20)
    assert walk.state is InstanceState.RUNNING
    ask_in_vain(walk, until_s=10)
    assert (walk.state, walk.kinds) == (InstanceState.UNRESPONSIVE, ["instance.unresponsive"])
    walk.hear()
    assert (walk.state, walk.kinds) == (InstanceState.RUNNING, ["instance.answers"])


def test_too_few_questions_are_no_silence_however_long_ago_the_first_was_asked():
    walk = running()
    for expected in ((), (), (Signal("TERM"),)):
        walk.now += 200
        assert walk.see(sees(PAUSED, asked_at=walk.now - 1)) == expected


def test_a_pool_that_cannot_answer_while_it_works_is_not_judged_by_silence():
    walk = running(SOLO)
    ask_in_vain(walk, PAUSED, until_s=30)
    assert walk.state is InstanceState.UNRESPONSIVE
    assert "its process is paused" in walk.reason
    assert ask_in_vain(walk, until_s=3600) == ((), 3600)
    assert (walk.state, walk.reason) == (InstanceState.RUNNING, WORKS)
    walk.hear()
    assert (walk.reason, walk.last.events) == (ANSWERS, ())


def test_greenlets_that_do_not_take_turns_for_long_are_shown_and_not_restarted():
    walk = running(replace(GREEN, limits=(1, 20)))
    walk.commanded()
    ask_in_vain(walk, until_s=300)
    assert (walk.state, walk.reason) == (InstanceState.RUNNING, WORKS)
    assert ask_in_vain(walk, until_s=3600) == ((), 3600)
    assert (walk.state, walk.reason) == (InstanceState.UNRESPONSIVE, HELD_UP)


# --- outages -------------------------------------------------------------------------------------


def test_an_outage_restarts_nothing_and_what_was_missed_before_is_forgiven():
    walk = running()
    ask_in_vain(walk, until_s=50)
    for second in range(0, 600, 10):
        away = sees(broker_up=False, broker_fault="it is full")
        assert walk.see(away, at=200.0 + second) == ()
    assert walk.state is InstanceState.UNKNOWN
    assert walk.reason.endswith("its broker does not answer: it is full")
    assert (walk.memory.missed, walk.memory.silent_since) == (0, None)
    for now in (800.0, 834.0, 836.0):  # it has time to come back
        walk.see(sees(asked_at=now, broker_since=800.0), at=now)
    assert walk.memory.missed == 1
    assert walk.reason == COMES_BACK
    walk.hear()
    assert walk.state is InstanceState.RUNNING


def test_a_broker_that_is_not_known_yet_changes_nothing():
    walk = Walk(memory=decide.adopted(PROCESS, DESIRED, 0.0))
    walk.see(sees(broker_up=None))
    assert walk.state is InstanceState.RUNNING


# --- turns to restart ----------------------------------------------------------------------------


def test_a_changed_worker_goes_on_until_it_is_its_turn():
    walk = running()
    walk.desired = CHANGED
    assert walk.see(sees(report=OK, asked_at=walk.now, waits_for="w1")) == ()
    assert walk.state is InstanceState.RUNNING
    assert "when w1 runs anew" in walk.reason
    walk.see(sees(broker_up=False, waits_for="w1"))
    assert walk.state is InstanceState.UNKNOWN
    assert "w1" not in walk.reason, "something else ails it"
    assert walk.see(sees()) == (Signal("TERM"),)


def test_a_restart_that_somebody_asks_for_waits_for_nobody():
    walk = running()
    walk.desired = replace(CHANGED, restarts_asked=1)
    assert walk.see(sees(waits_for="w1")) == (Signal("TERM"),)


def test_a_changed_worker_goes_on_until_its_application_has_loaded():
    walk = running()
    walk.desired = CHANGED
    assert walk.see(sees(waits_for_code=True)) == ()
    assert walk.see(sees()) != ()


def test_a_worker_keeps_its_queues_while_those_of_its_application_are_not_known():
    unknown = replace(DESIRED, digest="", source="shop")
    walk = Walk(unknown, decide.adopted(PROCESS, DESIRED, 0.0, {"dq.w", "orders"}))
    assert walk.hear(consumes("dq.w", "orders")) == ()


def test_a_paused_worker_gets_no_time_to_reconnect():
    walk = running()
    walk.see(sees(PAUSED, asked_at=801.0, broker_since=800.0), at=801.0)
    assert walk.memory.silent_since == 801.0


def test_a_worker_that_a_full_broker_may_keep_out_is_restarted_only_if_it_is_paused():
    walk = running()
    for now in range(200, 600, 10):
        assert walk.see(sees(asked_at=now, broker_is_full=True), at=now) == ()
    assert (walk.state, walk.memory.since) == (InstanceState.UNKNOWN, 200)
    assert walk.reason.endswith("refuses new connections")
    for now in (600, 630, 660):
        actions = walk.see(sees(PAUSED, asked_at=now, broker_is_full=True), at=now)
    assert actions == (Signal("TERM"),)
