import json

import pytest

from cyme.errors import InvalidRequest
from cyme.models.limits import LimitUsage, TaskLimit, read_rate
from cyme.models.policies import content_of
from cyme.models.records import EPOCH_STAMP, Policy
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.diagnosis.rules.limits import LimitFacts, with_limits
from cyme.watching.limits.rules import changed_limit, limits_in, workers_file
from cyme.worker_protocol.limits import definitions
from tests.rules.ledger.test_recent_tasks import RECEIVED, seen, task_event

CALL = TaskLimit(task="call", at_once=2)


@pytest.mark.parametrize(
    ("text", "rate"),
    [("100/m", (100, 60)), ("7", (7, 1)), (" 5 / 10 Seconds", (5, 10)), ("1/31d", (1, 2_678_400))],
)
def test_reads_a_rate(text, rate):
    assert read_rate(text) == rate


@pytest.mark.parametrize(
    ("changes", "parameter"),
    [
        *(({"rate": each}, "rate") for each in ("0/m", "0.5/s", "1/0s", "1/32d", "5/ms", "٣/m")),
        ({"at_once": 0}, "at_once"),
        ({"at_once": None}, "at_once"),
        ({"total": 5}, "total"),
        ({"per": "tenant.id"}, "per"),
        ({"task": "a\nb"}, "name"),
    ],
)
def test_refuses_a_limit_that_cannot_work(changes, parameter):
    with pytest.raises(InvalidRequest) as refused:
        changed_limit(CALL, changes)
    assert [each.parameter for each in refused.value.faults] == [parameter]


def test_a_change_keeps_the_other_fields():
    limit = changed_limit(CALL, {"rate": "9/h", "per": "tenant", "total": 5})
    assert str(limit) == "2 at once and 9/h per tenant, 5 at once in total"
    assert str(changed_limit(CALL, {"at_once": 3})) == "3 at once"


def test_workers_read_the_limits_of_the_policies(tmp_path):
    contents = [
        content_of(TaskLimit(task="gone")),
        content_of(TaskLimit(task="call", rate="9/2m")),
        "[]",
    ]
    fields = {"app": "shop", "name": "x", "stamp": EPOCH_STAMP, "app_created_at": 0.0}
    policies = [Policy(content=each, **fields) for each in contents]
    path = tmp_path / "shop.json"
    file = definitions.LimitsFile(str(path))
    assert file.read() == {}
    path.write_text(workers_file("shop", limits_in(policies)))
    assert file.read()["call"] == definitions.Limit("shop", "call", starts=9, period_s=120)
    assert file.read()["gone"].is_removed
    path.write_text(json.dumps([{"task": "damaged"}]))
    assert list(file.read()) == ["call", "gone"]


def test_a_value_has_one_key_however_it_is_given():
    def call(number, tenant=42, *, region=None):
        """A task."""

    def key(*args, **kwargs):
        return definitions.key_of(definitions.Limit("a", "t", per="tenant"), call, args, kwargs)

    assert key(1) == key(2, 42) == key(3, tenant="42") == key(number=4, region="x") != key(1, 43)
    assert key(1, {"a": 1, "b": 2}) == key(1, {"b": 2, "a": 1})
    assert key(1, 2, 3, 4) == key(1, None)


def test_only_the_tasks_that_could_start_are_ready():
    usage = LimitUsage(task="call", waiting={"a": 2, "b": 9}, ready=5)
    assert [usage.ready_in(queues) for queues in (["a"], ["a", "b"], ["c"])] == [2, 5, 0]


def facts(limit=CALL, consumed=("q",), **usage):
    figures = LimitUsage(task="call", in_use=2, **usage)
    return [LimitFacts("shop", limit, figures, frozenset(consumed))]


def test_waiting_for_a_limit_is_explained_and_is_no_fault():
    assert with_limits(Diagnosis(), facts()) == Diagnosis()
    found = with_limits(Diagnosis(), facts(waiting={"q": 7}, ready=1))
    assert not found.stuck
    assert found.summary == (
        "Cyme has no finding. 7 tasks of call wait for the limit of 2 at once, and 2 run now. "
        "1 could start on a free worker."
    )
    removed = with_limits(
        Diagnosis(state="q is empty."), facts(TaskLimit(task="call"), waiting={"q": 1})
    )
    assert removed.summary.endswith("1 task of call waits for a free worker; the limit is deleted.")


def test_the_limit_is_named_beside_a_fault_of_something_else():
    other = Diagnosis(findings=(Finding(cause=Cause.RELEASE_FAILED, reason="failed"),))
    assert with_limits(other, facts(waiting={"q": 7})).ruled_out == (
        "7 tasks of call wait for the limit of 2 at once, which is no fault",
    )
    assert with_limits(other, facts(consumed=(), waiting={"q": 7})).ruled_out == ()


def test_waiting_without_a_worker_is_a_fault_unless_its_cause_is_known():
    unserved = facts(consumed=(), waiting={"q": 7})
    [finding] = with_limits(Diagnosis(), unserved).findings
    assert (finding.cause, finding.queue, finding.name) == (Cause.NO_CONSUMER, "q", "call")
    paused = Diagnosis(findings=(Finding(cause=Cause.QUEUE_PAUSED, queue="q", reason="paused"),))
    assert with_limits(paused, unserved).findings == paused.findings


def test_a_limit_that_the_broker_does_not_permit_is_a_fault():
    [permitted] = facts()
    [finding] = with_limits(Diagnosis(), [replace(permitted, refusal="It needs X.")]).findings
    assert (finding.cause, finding.app, finding.name) == (Cause.LIMIT_NOT_PERMITTED, "shop", "call")
    assert finding.reason.endswith("It needs X.")


def test_a_parked_task_is_pending_and_its_return_is_no_redelivery():
    parked, again = task_event("parked", 2.0), task_event("received", 3.0, node="w2@b1")
    assert seen(RECEIVED, parked).state == "PENDING"
    for task in (seen(RECEIVED, parked, again), seen(again, RECEIVED, parked)):
        assert (task.state, task.worker, task.deliveries) == ("RECEIVED", "w2@b1", 1)
