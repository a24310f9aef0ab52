"""Which failed tasks a retry sends, and what it reports."""

import pytest

from cyme.base.text.corrections import Correction
from cyme.errors import Conflict, InvalidRequest
from cyme.models.access import Caller, Role
from cyme.models.tasks import KeptDetails, TaskState
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import NOWHERE, TaskFilter
from cyme.watching.retrying import rules
from cyme.watching.retrying.rules import Rerun, RetryState, TaskRetry
from tests.rules.ledger.notes import operators_note

RUNNING = TaskRetry(
    id="r", branch="b1", broker="redis://", by="ann", dry_run=False, rate=50.0, began_at=1.0
)
DONE = replace(RUNNING, state=RetryState.DONE)
MESSAGE = KeptDetails(name="shop.pay", queue="orders")


def seen(state, **fields):
    return TaskSnapshot(uuid="t", state=state, at=10.0, **fields)


def advice():
    return "Its workers keep none."


@pytest.mark.parametrize(
    ("snapshot", "expected"),
    [
        (None, TaskFilter()),
        (seen(TaskState.FAILURE, app="shop"), TaskFilter(apps=("shop",))),
        (seen(TaskState.LOST), TaskFilter()),
        (seen(TaskState.SUCCESS, app="shop"), TaskFilter(apps=("shop",), since=10.0)),
    ],
)
def test_a_retry_by_id_skips_a_failure_from_before_the_latest_event(snapshot, expected):
    assert rules.filter_of_task(snapshot) == expected


def test_a_retry_by_id_is_accepted_if_any_broker_has_sent_the_task_or_still_looks():
    assert rules.is_accepted([DONE, replace(DONE, sent=1)])
    assert rules.is_accepted([DONE, RUNNING])
    assert not rules.is_accepted([DONE])
    assert not rules.is_accepted([])


@pytest.mark.parametrize(
    ("snapshot", "retry", "ending"),
    [
        (seen(TaskState.SUCCESS), replace(DONE, refused=1), "exists. Its message is kept."),
        (seen(TaskState.SUCCESS), DONE, "has not failed: it is SUCCESS."),
        (seen(TaskState.FAILURE), DONE, "as a new task. Its workers keep none."),
        (
            None,
            replace(DONE, state=RetryState.FAILED, reason="no broker"),
            (
                "run again: no broker. If its arguments are recorded, 'cyme correct t' names "
                "those that you must give again. Otherwise send it as a new task. "
                "Its workers keep none."
            ),
        ),
    ],
)
def test_a_refusal_gives_the_most_exact_reason(snapshot, retry, ending):
    assert rules.refusal("t", snapshot, [retry], advice).detail.endswith(ending)


def test_a_filter_selects_only_states_of_failure():
    assert rules.failed_states(TaskFilter()) == ("FAILURE",)
    assert rules.failed_states(TaskFilter(states=("SUCCESS", "LOST"))) == ("LOST",)
    assert rules.failed_states(TaskFilter(states=("STARTED",))) == ()


def test_a_failure_is_unreported_if_the_events_end_before_it():
    assert rules.is_unreported(None, 10.0)
    assert rules.is_unreported(seen(TaskState.STARTED), 10.0)
    assert not rules.is_unreported(seen(TaskState.STARTED), 9.0)
    assert not rules.is_unreported(seen(TaskState.FAILURE), 10.0)


def test_a_message_cannot_answer_what_only_events_show():
    every = TaskFilter(limit=100)
    assert rules.can_match_message(every, MESSAGE, 100)
    assert not rules.can_match_message(replace(every, failure="f1"), MESSAGE, 100)
    assert not rules.can_match_message(replace(every, limit=99), MESSAGE, 100)
    assert not rules.can_match_message(every, replace(MESSAGE, name=""), 100)


@pytest.mark.parametrize(
    ("task_filter", "apps", "matches"),
    [
        (TaskFilter(), {"shop"}, True),
        (TaskFilter(), set(), False),
        (TaskFilter(apps=("shop",), queues=("orders",)), {"shop"}, True),
        (TaskFilter(apps=("blog",)), {"shop"}, False),
        (TaskFilter(queues=("mails",)), {"shop"}, False),
        (TaskFilter(since=11.0), {"shop"}, False),
    ],
)
def test_a_message_matches_only_for_an_app_of_this_cluster(task_filter, apps, matches):
    assert matches == rules.matches_message(
        task_filter, "t", 10.0, MESSAGE, apps=apps, locate=lambda _: NOWHERE
    )


def test_a_full_selection_asks_for_another_retry():
    assert rules.note_on_limit(4, 5) == ""
    assert "the newest 5 tasks" in rules.note_on_limit(5, 5)


def test_a_slow_history_is_named():
    assert rules.note_on_late([]) == ""
    assert rules.note_on_late(["b2"]).startswith("The history of b2 was too slow")


def test_only_the_first_tasks_in_doubt_are_named():
    uuids = list("abcdefghijk")
    assert rules.note_on_doubt([]) == ""
    assert rules.note_on_doubt(uuids[:10]).endswith("i, j.")
    assert rules.note_on_doubt(uuids).endswith("i, j, ...")
    assert "since: 11." in rules.note_on_doubt(uuids)
    assert rules.note_on_unsure(uuids[:2]) == "These tasks may have been sent: a, b."


@pytest.mark.parametrize(
    ("state", "kept", "not_kept", "reason"),
    [
        (RetryState.DONE, 3, 0, "A note."),
        (RetryState.DONE, 1, 2, "A note. Its workers keep none."),
        (RetryState.STOPPED, 1, None, "A note."),
    ],
)
def test_only_a_complete_retry_counts_missing_messages(state, kept, not_kept, reason):
    retry = replace(RUNNING, matched=3, kept=kept)
    assert rules.ended(retry, state, "A note.", 5.0, advice) == replace(
        retry, state=state, ended_at=5.0, not_kept=not_kept, reason=reason
    )


def test_the_oldest_ended_retries_make_room():
    assert rules.to_forget(["a", "b"], set(), 4) == []
    assert rules.to_forget(["a", "b", "c"], set(), 3) == ["a"]
    assert rules.to_forget(["a", "b", "c"], {"a"}, 2) == ["b", "c"]


def test_a_retry_reports_the_copies_that_gave_way():
    def reason(matched):
        retry = replace(RUNNING, matched=matched, gave_way=2)
        return rules.ended(retry, RetryState.DONE, "", 2.0, advice).reason

    assert "to the application: 2." in reason(2)
    assert advice() not in reason(2)
    assert "to the application: at least 2." in reason(3)
    refusal = rules.refusal("t", None, [replace(DONE, gave_way=1)], advice)
    assert refusal.detail.startswith("The copy of the task 't' gave way")


@pytest.mark.parametrize(
    ("app", "name", "scope", "is_for"),
    [
        ("shop", "bob", None, True),
        ("shop", "bob", "shop", True),
        ("shop", "ann", "mail", False),
        ("", "bob", "shop", False),
        ("", "ann", "shop", True),  # an earlier branch names no app
    ],
)
def test_the_token_of_an_app_sees_only_its_retries(app, name, scope, is_for):
    assert replace(RUNNING, app=app).is_for(Caller(Role.OPERATOR, name, app=scope)) == is_for


@pytest.mark.parametrize(("counts", "advised"), [("unsure", "--force"), ("recorded", "t --anew")])
def test_a_refusal_names_the_option_that_would_send_the_task(counts, advised):
    retry = replace(DONE, **{counts: 1})
    assert advised in rules.refusal("t", seen("FAILURE"), [retry], advice).detail


@pytest.mark.parametrize(("successor", "words"), [(None, "already, by ann"), ("new", "as new, by")])
def test_another_correction_does_not_get_the_answer_of_the_first(successor, words):
    first = Correction.of("t", kwargs={"bank": "south"})
    rerun = Rerun.of(operators_note("t", 1.0, next_uuid=successor, request=first.digest))
    rules.check_same_correction("t", rerun, Correction.of("t", kwargs={"bank": "south"}))
    with pytest.raises(Conflict, match=words):
        rules.check_same_correction("t", rerun, Correction.of("t", kwargs={"bank": "east"}))


RECORDED = seen("FAILURE", app="shop", name="pay", args="(7,)", kwargs="{'card': '**** 0077'}")
WHOLE = replace(RECORDED, kwargs="{'to': 'ann'}")


def to_send(task, correction=None, queue="orders", *, has_route=False):
    return rules.call_to_send(task, rules.call_of(task, queue), correction, has_route=has_route)


def test_a_whole_record_is_sent_as_it_is_or_with_its_correction():
    call = to_send(WHOLE, queue=None, has_route=True)
    assert (call.args, call.kwargs, call.queue) == ([7], {"to": "ann"}, None)
    call = to_send(RECORDED, Correction.of("t", kwargs={"card": "4000"}, queue="slow"))
    assert (call.args, call.kwargs, call.queue) == ([7], {"card": "4000"}, "slow")
    assert "4000" not in repr(call)


@pytest.mark.parametrize(
    ("task", "why"),
    [
        (RECORDED, "argument card is masked. 'cyme correct t -k card=VALUE' sends"),
        (replace(WHOLE, args="(7, 'a long te...')"), "Argument 2 is recorded only in part"),
        (replace(WHOLE, args="('C:\\new',)"), "Argument 1 has a backslash"),
        (
            replace(RECORDED, args="(7, Decimal('19.90'))"),
            "Argument 2 is no JSON value, .* 'cyme correct t --arg 2=VALUE -k card=VALUE'",
        ),
        (replace(WHOLE, kwargs=None), "not recorded all"),
        (replace(WHOLE, args=None), "cyme correct t ARGUMENT"),
        (replace(WHOLE, is_broadcast=True), "broadcast"),
        (replace(WHOLE, state="REJECTED"), "may deliver it again"),
        (replace(WHOLE, exception="Reject('no', False)"), "may deliver it again"),
        (replace(WHOLE, state="REVOKED"), "not meant to run"),
        (replace(WHOLE, state="UNKNOWN"), "has not failed"),
        (replace(WHOLE, name=""), "lacks the app, the name"),
    ],
)
def test_a_task_is_not_sent_anew_in_doubt(task, why):
    with pytest.raises((Conflict, InvalidRequest), match=why):
        to_send(task)


def test_a_queue_is_never_guessed():
    with pytest.raises(Conflict, match="cyme correct t --queue NAME"):
        to_send(WHOLE, queue=None)


def test_a_correction_is_told_what_it_must_add():
    with pytest.raises(InvalidRequest, match="Add this to the correction: -k card=VALUE") as raised:
        to_send(RECORDED, Correction.of("t", args=[8]))
    assert [each.parameter for each in raised.value.faults] == ["kwargs"]


def test_an_expected_error_is_no_defect_and_is_taken_only_by_name():
    sold_out = seen("FAILURE", is_expected=True, exception="SoldOut('no seat')")
    defect = replace(sold_out, exception="NameError(\"name 'x' is not defined\")")
    assert (rules.is_expected(sold_out), rules.is_expected(defect)) == (True, False)
    assert rules.takes_expected(TaskFilter(failure="ab"))
    assert not rules.takes_expected(TaskFilter(since=1.0, names=("pay",)))


def test_the_tasks_that_cannot_be_sent_anew_come_with_an_example():
    assert rules.note_on_unsent(2, "t", "So.") == "2 tasks cannot be sent anew, such as t. So."
    assert rules.note_on_unsent(1, "t", "So.") == "The task t cannot be sent anew. So."


def test_a_correction_may_give_all_positional_arguments_that_are_not_recorded():
    assert to_send(replace(WHOLE, args=None), Correction.of("t", args=[7])).args == [7]
