"""The cells of tables that combine several fields."""

import pytest

from cyme.cli import cells, kinds, workflows
from cyme.cli.scaling import mark_text
from cyme.client import Client
from cyme.client.replies.tasks import WorkflowInfo
from cyme.client.replies.workers import MarkInfo


@pytest.mark.parametrize(
    ("kind", "title", "row", "text"),
    [
        (kinds.QUEUES, "IN/S", {"in_rate": 2.0, "rates_max": [5.0, 6.0]}, "2.0"),
        (kinds.QUEUES, "OUT/S", {"in_rate": 2.0, "rates_max": [5.0, 6.0]}, "<=6.0"),
        (kinds.INSTANCES, "CONC", {"min_concurrency": 4, "max_concurrency": 4}, "4"),
        (kinds.INSTANCES, "CONC", {"min_concurrency": 2}, "2"),
        (kinds.TASKS, "ARGUMENTS", {"args": "()", "kwargs": "{'to': 1}"}, "{'to': 1}"),
        (kinds.FAILURES, "MESSAGE", {"message": "no key"}, "no key"),
        (kinds.FAILURES, "MESSAGE", {"message": "no key", "mark": {}}, "(happened again) no key"),
        (kinds.EVENTS, "SUBJECT", {"kind": "instance.started", "app": "a", "instance": "w1"},
         "instance/w1"),
        (kinds.SCHEDULES, "NEXT RUN", {"at": "2011-08-15", "last_runs": [{}]}, "done"),
        (kinds.RELEASES, "CHANGES", {"label": "v2"}, ""),
        (kinds.RELEASES, "CHANGES", {}, "new code in the same place"),
    ],
)  # fmt: skip
def test_a_cell_shows_what_its_fields_mean(kind, title, row, text):
    (column,) = kind.titled(title)
    assert column.value(kind.shape(row)) == text


def test_only_a_wide_table_has_the_wide_columns():
    titles = [each.title for each in kinds.APPS.columns_for(wide=False)]
    assert titles == ["NAME", "INSTANCES", "POOL", "CONC", "BROKER", "AGE"]


def test_a_mark_names_only_what_the_scaler_has_done():
    assert mark_text(MarkInfo({"is_added": True})) == "added by the scaler"


def test_the_progress_of_a_workflow_names_only_what_has_happened():
    progress = WorkflowInfo({"progress": {"total": 3, "succeeded": 1, "failed": 2}}).progress
    assert cells.progress_text(progress) == "1 of 3 done, 2 failed"


@pytest.mark.usefixtures("still_branch")
def test_a_workflow_shows_the_time_of_each_kind_that_has_ended(session, answer):
    def span(kind, began, ended):
        began_at, ended_at = (it and f"2030-01-31T12:00:0{it}Z" for it in (began, ended))
        return {"kind": kind, "began_at": began_at, "ended_at": ended_at}

    spans = [span("wait", 1, 3), span("try", 3, 8), span("try", None, 9), span("run", 9, None)]
    progress = {"total": 2, "succeeded": 1}
    rows = [
        {"kind": "group", "depth": 0, "follows": False, "progress": progress},
        {"name": "pay", "depth": 1, "follows": False, "spans": spans, "has_whole_wait": True},
    ]
    answer(Client, "workflow", WorkflowInfo({"progress": progress, "rows": rows}))
    *_, group, task = (" ".join(line.split()) for line in workflows.lines_of(session, "t1"))
    assert group == "group - - - - - 1 of 2 done"
    assert task == "| pay - 2.00s 5.00s - - -"
