"""A worker reports what Celery's text of the arguments leaves out, while a branch asks for it."""

import pytest
from celery.worker.state import SOFTWARE_INFO

from cyme.inside.worker import deep_arguments
from cyme.worker_protocol.arguments import DEEP_CHARS_MAX, DEEP_COMMAND, DEEP_UNTIL_FIELD

NESTED = {"data": {"object": {"lines": [{"order": 61007}]}}}


@pytest.fixture
def receipt(worker):
    def receive(*, args, is_asked=True, **options):
        if is_asked:
            worker.ask(DEEP_COMMAND)
        worker.receive("t1", *args, **options)
        (fields,) = worker.events.of("task-received")
        return fields

    worker.start(deep_arguments.install)
    yield receive
    SOFTWARE_INFO.pop(DEEP_UNTIL_FIELD)


def test_nested_arguments_are_whole_beside_those_of_celery(receipt):
    fields = receipt(args=(NESTED,), kwargs={"event": NESTED})
    assert fields["cyme_args"] == repr((NESTED,))
    assert fields["cyme_kwargs"] == repr({"event": NESTED})
    assert "61007" not in fields["args"] + fields["kwargs"]


def test_a_worker_that_nobody_has_asked_reports_no_more_than_celery(receipt):
    assert "61007" not in str(receipt(is_asked=False, args=(NESTED,)))
    assert SOFTWARE_INFO[DEEP_UNTIL_FIELD] == 0


def test_the_description_of_a_sender_wins(receipt):
    fields = receipt(args=(NESTED,), kwargs={"event": NESTED}, argsrepr="(...)")
    assert "cyme_args" not in fields
    assert "cyme_kwargs" in fields


@pytest.mark.parametrize("args", [(4711,), (NESTED, "x" * DEEP_CHARS_MAX), (NESTED, "x" * 99_999)])
def test_arguments_without_a_gap_or_of_a_large_size_stay_as_celery_has_them(receipt, args):
    assert "cyme_args" not in receipt(args=args)


def test_a_message_without_texts_is_described_by_its_body(worker, receipt):
    worker.ask(DEEP_COMMAND)
    worker.receive_raw([[4711], {"to": "ann"}, {}], headers={"task": "pay", "id": "t1"})
    (fields,) = worker.events.of("task-received")
    assert (fields["cyme_args"], fields["cyme_kwargs"]) == ("(4711,)", "{'to': 'ann'}")


def test_an_empty_description_hides_the_arguments(receipt):
    assert "4711" not in receipt(args=(4711,), argsrepr="").get("cyme_args", "")
