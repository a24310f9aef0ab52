"""Which failure an operator's note is about, and whether its task was sent."""

from uuid import uuid4

import pytest

from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.reruns import (
    Standing,
    is_closed,
    latest_versions,
    note_on,
    standing_of,
)
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.timeline import timeline
from tests.rules.ledger.notes import operators_note

FAILED = TaskSnapshot(uuid="u", state="FAILURE", worker="w", started_at=99.0, at=100.0)
#: The worker's clock is an hour ahead, and only the row is corrected for that.
OF_MESSAGE = operators_note("u", 3700.0, task=FAILED)
OF_ROW = operators_note("u", None, task=FAILED, next_uuid="new")


@pytest.mark.parametrize("note", [OF_MESSAGE, OF_ROW])
def test_a_note_closes_its_own_failure_and_no_later_one(note):
    assert is_closed([note], FAILED)
    assert not is_closed([note], replace(FAILED, at=101.0))
    assert not is_closed([replace(note, is_unconfirmed=True)], FAILED)


def test_a_kept_message_is_known_by_its_own_time():
    assert note_on([OF_MESSAGE], FAILED, 3700.0) is OF_MESSAGE
    assert note_on([OF_MESSAGE], FAILED, 3700.01) is None


def test_a_message_that_arrives_after_its_task_was_sent_anew_is_closed():
    assert note_on([OF_ROW], FAILED, 3700.0) is OF_ROW
    assert note_on([OF_ROW], None, 3700.0) is None


def test_a_note_of_an_unreported_failure_closes_its_late_event():
    assert is_closed([operators_note("u", 100.01)], FAILED)


def test_equal_times_of_row_and_message_still_name_a_message():
    assert operators_note("u", 100.0, task=FAILED).is_of_message


def test_a_task_that_has_gone_on_has_its_latest_note():
    later = replace(OF_MESSAGE, ended_at=3800.0, next_at=950.0)
    assert note_on([later, OF_MESSAGE], replace(FAILED, state="SUCCESS", at=960.0)) is later


def test_a_random_id_that_has_a_successor_never_fails_anew():
    task = replace(FAILED, uuid=str(uuid4()))
    note = operators_note(task.uuid, None, task=task, next_uuid="new")
    assert is_closed([note], replace(task, at=500.0))


def test_a_withdrawn_note_replaces_its_earlier_version():
    attempt = Attempt(uuid="u", state="FAILURE", worker="w", ended_at=3700.0)
    withdrawn = operators_note("u", 3700.0, at=None)
    records = latest_versions([withdrawn, attempt, OF_MESSAGE, attempt])
    assert records == [withdrawn, attempt, attempt]
    assert note_on([withdrawn], FAILED, 3700.0) is None


@pytest.mark.parametrize(
    ("note", "received_at", "is_kept", "is_atomic", "expected"),
    [
        (OF_ROW, None, False, False, Standing.UNSURE),
        (OF_ROW, None, True, True, Standing.UNSURE),
        (OF_ROW, 901.0, False, False, Standing.SENT),
        (OF_MESSAGE, 99.0, True, False, Standing.UNSURE),
        (OF_MESSAGE, 901.0, True, False, Standing.SENT),
        (OF_MESSAGE, None, True, True, Standing.OPEN),
        (OF_MESSAGE, None, False, False, Standing.SENT),
    ],
)
def test_only_evidence_settles_a_note_that_was_cut_off(
    note, received_at, is_kept, is_atomic, expected
):
    successor = replace(FAILED, received_at=received_at)
    cut_off = replace(note, is_unconfirmed=True)
    known = {"is_kept": is_kept, "is_atomic": is_atomic}
    assert standing_of(cut_off, successor, **known) is expected
    assert standing_of(note, successor, **known) is Standing.SENT
    assert standing_of(None, successor, **known) is Standing.OPEN


def test_an_attempt_names_its_successor_once_the_broker_has_it():
    [attempt] = timeline(FAILED, [replace(OF_MESSAGE, next_uuid="new")])
    assert (attempt.next_uuid, attempt.next_by) == ("new", "ann")
    [attempt] = timeline(FAILED, [replace(OF_ROW, is_unconfirmed=True)])
    assert attempt.next_cause is None
