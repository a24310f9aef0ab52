"""The answer of a result backend repeats no secret of its task's arguments."""

from cyme.base.text.arguments import ArgumentMask
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.tasks.outcomes import masked_outcome

SEEN = TaskSnapshot(uuid="id", kwargs="{'token': '********'}", exception="E('********')")


def test_the_events_replace_an_answer_that_may_repeat_a_secret():
    failure = TaskOutcome(state=TaskState.FAILURE, result={"exc_message": "hush"}, traceback="hush")
    shown = masked_outcome(failure, SEEN, ArgumentMask())
    assert (shown.result, shown.traceback) == ("E('********')", None)
    shown = masked_outcome(
        TaskOutcome(state=TaskState.SUCCESS, result="hush"), SEEN, ArgumentMask()
    )
    assert shown.result is None
    assert "hidden" in shown.note


def test_any_other_answer_is_masked_by_its_keys():
    said = "refused: password=hush"
    failure = TaskOutcome(state=TaskState.FAILURE, result={"exc_message": said}, traceback=said)
    shown = masked_outcome(failure, None, ArgumentMask())
    assert shown.result["exc_message"] == shown.traceback == "refused: password=********"
