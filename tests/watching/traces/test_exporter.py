import json

from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.traces import exporter
from cyme.watching.traces.exporter import TraceExporter


class Outbox:
    def __init__(self):
        self.bodies = []

    def put(self, delivery, body):
        self.bodies.append(json.loads(body))


def exported(outbox):
    """Return the names and stack traces of the tasks that were exported, by request."""
    return [
        [
            (span["name"], [each["attributes"][-1]["value"] for each in span.get("events", ())])
            for resource in body["resourceSpans"]
            for span in resource["scopeSpans"][0]["spans"][1::2]
        ]
        for body in outbox.bodies
    ]


def test_tasks_that_are_over_are_exported_some_at_a_time(monkeypatch):
    monkeypatch.setattr(exporter, "TASKS_MAX", 2)
    outbox, recents = Outbox(), RecentTasks()
    traces = TraceExporter(outbox, lambda task: task.snapshot())
    for number, kind in enumerate([TaskEventKind.SUCCEEDED, TaskEventKind.FAILED] * 2):
        for each in (TaskEventKind.RECEIVED, kind, TaskEventKind.SENT):  # its sender tells late
            event = TaskEvent(
                each, f"u{number}", "w1@b1", 100.0 + number, name=f"t{number}", traceback="why"
            )
            traces.note(recents.take(event), [event])
    traces.export()
    failed = [{"stringValue": "why"}]
    assert exported(outbox) == [[("t0", []), ("t1", failed)], [("t2", []), ("t3", failed)]]
    traces.export()
    assert len(outbox.bodies) == 2
