"""Statements stay within the parameters of an old SQLite, to which ``conftest`` limits them."""

from cyme.watching.attempts.workflows import Ties
from cyme.watching.history import workflows
from tests.watching.history.tasks import NOW, task, writer


def test_a_burst_of_failures_is_written_and_found_by_thousands_of_ties(tmp_path):
    failed = {"state": "FAILURE", "exception": "OSError()", "traceback": "Traceback", "args": "()"}
    tasks = [task(number, root=f"root-{number}", **failed) for number in range(1500)]
    history = writer(tmp_path)
    history.write(tasks, NOW + 1500)
    ties = Ties(
        uuids=tuple(each.uuid for each in tasks[:1100]),
        roots=tuple(each.root for each in tasks[1300:]),
    )
    found = [each.uuid for _, each in workflows.tied(history.path, ties, 0, 2000, 60.0)]
    assert found == [each.uuid for each in (*tasks[:1100], *tasks[1300:])]
    (tally,) = workflows.tally(history.path, ties, (), 60.0)
    assert tally.count == 1300
