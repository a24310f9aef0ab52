"""A correction never sends an argument that may differ from the one of the failed task."""

from datetime import date

import pytest
from celery.utils.saferepr import saferepr

from cyme.errors import Conflict, Forbidden, InvalidRequest
from cyme.features.sending.corrections import Call, corrected
from cyme.models.access import Caller, Role
from cyme.text.calls import keywords_in, positional_in
from cyme.text.urls import MASK
from tests.features.shop import made_shop  # noqa: F401 - a fixture

OPERATOR = Caller(role=Role.OPERATOR, name="ann")


def test_plain_values_are_read_back():
    values = [4711, -1.5, True, None, "it's", "Grüße", [1, {"sku": "tea"}]]
    assert positional_in(saferepr(tuple(values))) == values
    assert keywords_in(saferepr({"items": values[:6]})) == {"items": values[:6]}
    assert (positional_in("()"), keywords_in("{}")) == ([], {})


@pytest.mark.parametrize(
    "value", [date(2030, 1, 1), b"x", {1}, {1: 2}, float("inf"), "C:\\new", [[[[[1]]]]], "x" * 99]
)
def test_a_value_that_its_text_does_not_carry_is_masked(value):
    assert positional_in(saferepr((7, value), maxlen=60)) in ([7, MASK], None)


@pytest.mark.parametrize("text", [None, "", "<secret>", "(1, ...)", "{'a': 1, ...}", "{**x}"])
def test_a_text_without_the_whole_list_is_not_read(text):
    assert (positional_in(text), keywords_in(text)) == (None, None)


def test_only_an_operator_corrects_and_only_a_failed_task(shop):
    shop.hear("done", "received succeeded")
    shop.hear("failed", "received failed")
    corrections = shop.service.corrections
    with pytest.raises(Conflict, match="has not failed"):
        corrections.call_of("done", caller=OPERATOR)
    with pytest.raises(Forbidden):
        corrections.call_of("failed", caller=Caller(role=Role.VIEWER, name="vera"))
    unrecorded = corrected(
        corrections.call_of("failed", caller=OPERATOR), args=[1], kwargs={"a": 1}, queue=None
    )
    with pytest.raises(Conflict, match="not recorded all"):
        corrections.send(unrecorded, caller=OPERATOR, timeout_s=1.0)


def test_a_mask_is_never_sent_and_a_queue_is_never_guessed(shop):
    call = Call(app="shop", name="pay", args=[1], kwargs={"card": {"cvv": MASK}}, queue=None)
    send = shop.service.corrections.send
    with pytest.raises(InvalidRequest, match="value of card"):
        send(call, caller=OPERATOR, timeout_s=1.0)
    whole = corrected(call, args=None, kwargs={"card": "1"}, queue=None)
    with pytest.raises(InvalidRequest, match="queue: is required"):
        send(whole, caller=OPERATOR, timeout_s=1.0)


def test_a_masked_positional_argument_is_never_sent(shop):
    call = Call(app="shop", name="pay", args=[1, MASK], kwargs={}, queue="orders")
    with pytest.raises(InvalidRequest, match="value of argument 2"):
        shop.service.corrections.send(call, caller=OPERATOR, timeout_s=1.0)
    assert shop.tasks.requests == []


def test_a_task_of_an_unknown_queue_does_not_go_to_the_usual_one(watched):
    watched.declare("celery")
    call = Call(app="shop", name="pay", args=[], kwargs={}, queue=None)
    with pytest.raises(InvalidRequest, match="no event has named the queue"):
        watched.service.corrections.send(call, caller=OPERATOR, timeout_s=1.0)


def test_a_task_without_a_known_name_cannot_be_corrected(shop):
    shop.hear("failed", "failed", name="")
    with pytest.raises(Conflict, match="lacks the app, the name or the request"):
        shop.service.corrections.call_of("failed", caller=OPERATOR)


def test_the_only_queue_of_a_plain_worker_is_that_of_its_task(watched):
    watched.joins("a@h", queues=("mail",), lasting_queues=("mail",))
    watched.joins("b@h", queues=("orders",), lasting_queues=("orders",))
    for kind in ("received", "failed"):
        watched.reports(kind, node="a@h", queue="", name="pay")
    watched.listed()
    assert watched.service.corrections.call_of("a", caller=OPERATOR).queue == "mail"
