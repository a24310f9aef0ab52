"""Tasks as spans of OpenTelemetry."""

import pytest

from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.traces.spans import request_of, spans_of

ROOT = "0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa"

TASK = TaskSnapshot(
    uuid=ROOT,
    name="shop.pay",
    app="shop",
    instance="w1",
    worker="w1@b1",
    queue="orders",
    state="SUCCESS",
    sent_at=100.0,
    received_at=101.0,
    started_at=102.5,
    ended_at=104.0,
)


def attributes(span):
    return {each["key"]: next(iter(each["value"].values())) for each in span["attributes"]}


def test_a_task_waits_and_then_runs():
    waiting, running = spans_of(TASK)
    times = [
        (int(span["startTimeUnixNano"]) / 1e9, int(span["endTimeUnixNano"]) / 1e9)
        for span in (waiting, running)
    ]
    assert times == [(100.0, 102.5), (102.5, 104.0)]
    assert running["parentSpanId"] == waiting["spanId"]
    assert waiting["parentSpanId"] == ""
    assert running["traceId"] == waiting["traceId"] == ROOT.replace("-", "")
    assert (running["name"], waiting["name"]) == ("shop.pay", "send orders")
    reported = attributes(running)
    assert reported["messaging.message.id"] == ROOT
    assert reported["messaging.destination.name"] == "orders"
    assert "celery.retries" not in reported
    assert "status" not in running


def test_what_a_task_sends_is_a_part_of_its_run():
    _, running = spans_of(TASK)
    child = replace(TASK, uuid="child", root=ROOT, parent=ROOT, retries=2)
    waiting, _ = spans_of(child)
    assert waiting["parentSpanId"] == running["spanId"]
    assert waiting["traceId"] == running["traceId"]
    assert attributes(waiting)["celery.retries"] == "2"


@pytest.mark.parametrize("root", ["not a UUID", "x" * 32, ""])
def test_ids_of_any_form_make_ids_of_traces(root):
    (waiting, _) = spans_of(replace(TASK, uuid="own", root=root))
    assert len(bytes.fromhex(waiting["traceId"])) == 16


def test_a_failure_has_its_exception():
    failed = replace(TASK, state="FAILURE", exception="ValueError('no')", traceback="Traceback ...")
    _, running = spans_of(failed)
    assert running["status"] == {"code": 2, "message": "ValueError('no')"}
    (event,) = running["events"]
    assert attributes(event) == {
        "exception.type": "ValueError",
        "exception.message": "ValueError('no')",
        "exception.stacktrace": "Traceback ...",
    }
    assert spans_of(replace(TASK, state="LOST"))[1]["status"]["message"] == "LOST"


def test_clocks_that_differ_make_no_span_that_ends_before_it_begins():
    for task in (
        replace(TASK, sent_at=200.0),
        replace(TASK, started_at=None),
        replace(TASK, ended_at=102.0),
        replace(TASK, sent_at=None, received_at=None),
    ):
        for span in spans_of(task):
            assert int(span["startTimeUnixNano"]) <= int(span["endTimeUnixNano"])


def test_tasks_are_grouped_by_their_apps():
    unknown = replace(TASK, app=None)
    reported = request_of([TASK, unknown, TASK, replace(TASK, ended_at=None)], "1.0")
    services = [
        (attributes(each["resource"])["service.name"], len(each["scopeSpans"][0]["spans"]))
        for each in reported["resourceSpans"]
    ]
    assert services == [("shop", 4), ("celery", 2)]
