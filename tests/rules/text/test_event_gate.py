from cyme.base.text.arguments import ArgumentMask, Unmasked
from cyme.models.task_events import (
    FAILED,
    RECEIVED,
    SUCCEEDED,
    OwnState,
    TaskEvent,
    TaskEventKind,
    WorkerEvent,
)
from cyme.watching.values.event_gate import EventGate

FRAME = '  File "a.py", line 1, in f'


def passed(gate, kind, uuid="id", **texts):
    (event,) = gate.passed([TaskEvent(kind, uuid, "w1", 0.0, unmasked=Unmasked(**texts))])
    assert event.unmasked is None
    return event


def new_gate():
    return EventGate(lambda _node: ArgumentMask(keys=("iban",)))


def test_an_event_without_texts_passes_as_it_is():
    events = [WorkerEvent("w1", 0.0, online=True), TaskEvent(RECEIVED, "id", "w1", 0.0)]
    assert new_gate().passed(events) == events


def test_a_later_event_does_not_repeat_a_secret_of_its_own_task():
    gate = new_gate()
    assert passed(gate, RECEIVED, kwargs="{'iban': 'DE12'}").kwargs == "{'iban': '********'}"
    for _ in range(2):  # an end may be reported twice
        assert passed(gate, FAILED, exception="E('DE12')").exception == "E('********')"
    assert passed(gate, SUCCEEDED, "other", result="'DE12'").result == "'DE12'"


def test_a_new_leader_keeps_no_text_that_could_repeat_a_secret_it_has_not_seen():
    gate = new_gate()
    gate.note_adopted("id", "(){'iban': '********'}")
    gate.note_adopted("plain", "(7,){}")
    failed = passed(gate, FAILED, exception="E('DE12')", traceback=f"E: DE12\n{FRAME}")
    assert (failed.exception, failed.traceback) == ("E('********')", FRAME)
    assert passed(gate, SUCCEEDED, result="'DE12'").result == "'********'"
    assert passed(gate, FAILED, "plain", exception="E('no stock')").exception == "E('no stock')"


def test_the_receipt_of_a_retry_shows_a_new_leader_the_secrets():
    gate = new_gate()
    gate.note_adopted("id", "(){'iban': '********'}")
    passed(gate, RECEIVED, args="()", kwargs="{'iban': 'DE12'}")
    assert passed(gate, FAILED, exception="E('no DE12')").exception == "E('no ********')"


def test_progress_does_not_repeat_a_secret_of_the_arguments():
    gate = EventGate(lambda _worker: ArgumentMask())
    secret = Unmasked(kwargs="{'password': 'hunter22'}")
    gate.passed([TaskEvent(TaskEventKind.RECEIVED, "u", "w", 1.0, unmasked=secret)])
    gate.note_adopted("adopted", "{'password': '********'}")
    for uuid, shown in (("u", "{'step': '********'}"), ("adopted", "'********'")):
        reported = OwnState(uuid, "PROGRESS", "", Unmasked(result="{'step': 'hunter22'}"))
        assert gate.progress_of(reported, "w") == shown
