from cyme.monitoring.vitals import TaskSighting
from cyme.monitoring.workflows import Progress, relatives_of


def task(uuid, state="SUCCESS", parent=None):
    return TaskSighting(uuid=uuid, state=state, parent=parent, root="r")


MEMBERS = [task("a", parent="r"), task("b", "LOST", "r"), task("c", "STARTED", "r")]
NEWEST_FIRST = [task("d", parent="a"), *MEMBERS, task("r")]


def test_the_members_of_a_group_are_counted_by_their_parent():
    relatives = relatives_of(MEMBERS[0], NEWEST_FIRST)
    assert relatives.siblings == Progress(total=3, succeeded=1, failed=1)
    assert relatives.workflow == Progress(total=5, succeeded=3, failed=1)
    assert [each.uuid for each in relatives.children] == ["d"]


def test_a_task_that_nobody_sent_has_no_siblings():
    relatives = relatives_of(task("r"), NEWEST_FIRST)
    assert relatives.siblings is None
    assert [each.uuid for each in relatives.children] == ["c", "b", "a"]


def test_a_group_counts_though_nobody_of_the_cluster_sent_it():
    members = [TaskSighting(uuid=uuid, group="g", state="SUCCESS") for uuid in "ab"]
    relatives = relatives_of(members[0], [members[0]], members)
    assert relatives.siblings == Progress(total=2, succeeded=2)
