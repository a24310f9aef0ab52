"""A pause is a limit of zero, which workers of neighbouring releases can read."""

import json

import pytest

from cyme.errors import Conflict, InvalidRequest
from cyme.models.limit_warnings import limit_warnings
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Diagnosis
from cyme.watching.diagnosis.rules.limits import LimitFacts, Rise, with_limits
from cyme.watching.limits.rules import PAUSED_VALUES_MAX, with_pause, without_pause, workers_file
from cyme.worker_protocol.limits.definitions import Limit, key_of

CALL = TaskLimit(task="call", at_once=2, rate="9/m")
FOR_EACH = replace(CALL, per="tenant", total=5)


def as_workers_read(limit):
    [fields] = json.loads(workers_file("shop", [limit]))
    return Limit.of(fields)


@pytest.mark.parametrize("limit", [CALL, FOR_EACH, TaskLimit(task="call")])
def test_a_pause_is_a_zero_for_workers_and_leaves_the_limit(limit):
    paused = with_pause(with_pause(limit, "tenant=a"), None)
    assert paused.has_effect
    assert as_workers_read(paused).over_all.at_once == 0
    assert paused.without_numbers().pause_text == "paused"
    assert without_pause(paused, None) == limit


def test_running_tasks_stay_in_their_counters_during_a_pause():
    before, paused = (as_workers_read(it) for it in (FOR_EACH, with_pause(FOR_EACH, None)))
    assert [it.name for it in paused.counters("k")] == [it.name for it in before.counters("k")]


def test_only_the_calls_with_a_paused_value_are_held():
    def call(order, tenant="a=b"):
        """Do nothing."""

    limit = as_workers_read(with_pause(with_pause(CALL, "tenant=7"), "tenant=a=b"))
    calls = [((1, 7), {}), ((1,), {"tenant": "7"}), ((1,), {}), ((7, 70), {})]
    assert [limit.pauses(key_of(limit, call, *each)) for each in calls] == [True] * 3 + [False]


def test_one_value_is_resumed_alone():
    both = with_pause(with_pause(CALL, "tenant=b"), "tenant=a")
    assert both.pause_text == "paused for tenant=a, tenant=b"
    assert without_pause(both, "tenant=a").paused_for == ("tenant=b",)
    assert without_pause(CALL, "tenant=a") == CALL
    with pytest.raises(Conflict, match="has no pause of its own for tenant=c"):
        without_pause(both, "tenant=c")


@pytest.mark.parametrize(
    "only", ["", "acme", "=acme", "tenant=", "a b=c", "a=\n", "a=" + "b" * 254]
)
def test_a_wrong_value_is_refused(only):
    with pytest.raises(InvalidRequest, match="only"):
        with_pause(CALL, only)


def test_the_paused_values_have_a_bound():
    full = replace(CALL, paused_for=tuple(f"n={at}" for at in range(PAUSED_VALUES_MAX)))
    with pytest.raises(InvalidRequest, match="one too many"):
        with_pause(full, "n=more")


def test_the_workers_that_ignore_a_pause_are_named():
    attached = RunningWorker(node="attached", announced_app="shop", additions=("limits", "rules"))
    workers = {"plain": RunningWorker(node="plain"), "attached": attached}
    [warning] = limit_warnings("shop", workers, TaskLimit(task="call", is_paused=True))
    assert warning.startswith("plain ignores the pause, because")


@pytest.mark.parametrize(
    ("paused", "words"), [(900, "wait, because the task is"), (899, "899 of them because")]
)
def test_a_growing_pause_is_explained_and_is_no_fault(paused, words):
    usage = LimitUsage(task="call", waiting={"mail": 900}, paused=paused)
    limit, rise = with_pause(CALL, "tenant=a"), Rise(0.0, 1, 600.0, 900)
    facts = LimitFacts("shop", limit, usage, frozenset({"mail"}), rise=rise, done_lately=5)
    diagnosis = with_limits(Diagnosis(), [facts])
    assert diagnosis.findings == ()
    assert words in diagnosis.state


def test_only_a_task_with_a_printable_name_is_paused():
    with pytest.raises(InvalidRequest, match="printable"):
        with_pause(TaskLimit(task="pay\n"), None)
