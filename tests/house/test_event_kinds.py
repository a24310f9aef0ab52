"""The kinds of events in the documents are those that the code records."""

import re

from cyme.hosting.adoption.use_cases import EVENTS as ADOPTION_EVENTS
from cyme.models.records import ReleaseState
from cyme.models.task_events import TaskEventKind
from cyme.watching.alerts.rules.firing import AlertState
from tests.house.checkout import ROOT

DOCUMENT = ROOT / "docs/reference/events.rst"

_RECORDED = re.compile(
    r"(?:record|report|_event|ReportEvent|PendingEvent)\(\s*"
    r'"(?P<kind>[a-z]+\.[a-z-]+)"'
)
_CHOSEN = re.compile(
    r'(?:kind = |kind, \w+ = |else |InstanceState\.\w+, )"(?P<kind>[a-z]+\.[a-z-]+)"'
)

#: Kinds that are put together: of what a branch sees, of moves, of states that nothing else
#: records, of schedules, of alerts and of tasks.
_MADE = {
    *(f"branch.{word}" for word in ("joined", "returned", "suspect", "failed", "leaving")),
    *(f"branch.{word}" for word in ("left", "deleted", "gone")),
    *(f"instance.{word}" for word in ("moved", "not-moved", "taken-back", "not-taken-back")),
    *(f"instance.{word}" for word in ("pending", "unknown", "unresponsive")),
    *(f"schedule.{word}" for word in ("created", "changed", "refused", "skipped")),
    *(f"release.{state}" for state in ReleaseState if state is not ReleaseState.CHECKING),
    *ADOPTION_EVENTS.values(),
    *(f"alert.{state}" for state in AlertState),
    *(f"task.{action}" for action in TaskEventKind),
}


def test_every_kind_that_is_recorded_is_in_the_document_and_no_other():
    sources = [path.read_text() for path in (ROOT / "cyme").rglob("*.py")]
    found = {match["kind"] for text in sources for match in _RECORDED.finditer(text)}
    found |= {match["kind"] for text in sources for match in _CHOSEN.finditer(text)}
    recorded = {
        kind for kind in found if kind.partition(".")[0] in _subjects(found | _MADE)
    } | _MADE
    assert documented(DOCUMENT) == recorded


def documented(document):
    table = document.read_text().partition("  what happened\n")[2]
    rows = table.splitlines()
    # In a first cell such as ``app.created``, ``.changed``, the subject is written once.
    cells = [re.findall("``(.+?)``", row.split("  ")[0]) for row in rows if row.startswith("``")]
    return {
        first.partition(".")[0] + kind if kind.startswith(".") else kind
        for first, *others in cells
        for kind in (first, *others)
    }


def _subjects(kinds):
    return {kind.partition(".")[0] for kind in kinds} & {
        *("instance", "app", "queue", "branch", "cluster", "broker", "token", "session"),
        *("schedule", "schedules", "scaling", "release", "limit", "command"),
        *("alert", "task", "tasks", "worker", "group", "secret", "address"),
    }
