"""A corrected message differs from the kept one only in its id and the named arguments."""

import json
import pickle
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from celery import Celery
from kombu import compression, serialization

from cyme.base.text.corrections import Correction
from cyme.brokers.task_interfaces import Corrected
from cyme.brokers.tasks.corrected_messages import Message, corrected_message, shape_of
from cyme.errors import InvalidRequest
from cyme.models.tasks import CallShape

AMQP = Celery(set_as_current=False).amqp
VALUES = (2**63, 10.0, "two\nlines \U0001f600", b"\xff")
EMAIL = Corrected(Correction.of("old", kwargs={"email": "ann@example.com"}), "new")


def message(args=VALUES, kwargs=None, *, serializer="json", build=AMQP.as_task_v2, **options):
    task = build("old", "pay", args, kwargs or {"card": "4000", "email": "ann"}, **options)
    content_type, _, body = serialization.dumps(task.body, serializer)
    return Message(task.headers, content_type, body.encode() if isinstance(body, str) else body)


def read(sent):
    encoding = "utf-8" if sent.content_type == "application/json" else "binary"
    return serialization.loads(sent.body, sent.content_type, encoding, force=True)


@pytest.mark.parametrize("serializer", ["json", "msgpack"])
def test_the_other_values_stay_as_they_were(serializer):
    kept = message(serializer=serializer, errbacks=[{"task": "alarm"}])
    sent = corrected_message(kept, EMAIL)
    args, kwargs, rest = read(sent)
    assert (repr(args), rest) == (repr(list(VALUES)), read(kept)[2])
    assert kwargs == {"card": "4000", "email": "ann@example.com"}
    changed = {name for name in kept.headers if kept.headers[name] != sent.headers[name]}
    assert changed == {"id", "root_id", "kwargsrepr"}
    assert sent.headers["kwargsrepr"] == repr(kwargs)


def test_dates_decimals_and_types_of_the_application_go_back_as_they_came():
    own = {"__type__": "money", "__value__": "1 EUR"}
    kept = message((datetime(2030, 1, 1, tzinfo=UTC), Decimal("0.10"), float("inf"), own))
    assert json.loads(corrected_message(kept, EMAIL).body)[0] == json.loads(kept.body)[0]


def test_arguments_that_the_sender_has_hidden_stay_hidden():
    sent = corrected_message(message(kwargsrepr="{'card': '**** 4000', 'email': 'ann'}"), EMAIL)
    assert sent.headers["kwargsrepr"] == "{'card': '********', 'email': '********'}"
    assert read(sent)[1]["card"] == "4000"


def test_a_compressed_message_is_corrected():
    kept = message()
    body, method = compression.compress(kept.body, "zlib")
    packed = Message({**kept.headers, "compression": method}, kept.content_type, body)
    assert corrected_message(packed, EMAIL) == corrected_message(kept, EMAIL)


def test_the_first_protocol_has_its_id_in_the_body():
    body = read(corrected_message(message(build=AMQP.as_task_v1), EMAIL))
    assert (body["id"], body["kwargs"]["email"]) == ("new", "ann@example.com")


def test_a_value_that_the_serializer_cannot_carry_is_refused():
    huge = Corrected(Correction.of("old", kwargs={"order": 2**70}), "new")
    with pytest.raises(InvalidRequest, match="cannot carry"):
        corrected_message(message(serializer="msgpack"), huge)


@pytest.mark.parametrize(
    "tie", [{"chain": [{"task": "next"}]}, {"group_id": "g"}, {"parent_id": "p"}, {}]
)
def test_a_shape_says_whether_a_workflow_knows_the_task(tie):
    expected = CallShape(count=4, names=("card", "email"), is_in_workflow=bool(tie))
    assert shape_of(message(**tie)) == expected


@pytest.mark.parametrize(
    ("content_type", "body"),
    [
        ("application/x-python-serialize", pickle.dumps(([], {}, {}))),
        ("application/json", b"{"),
        ("application/json", b"[1, 2, 3]"),
        ("application/json", b"[[], {}, {}]" + b" " * 5_000_000),
    ],
    ids=["pickle", "broken", "no task", "too large"],
)
def test_a_message_that_a_branch_cannot_read_has_no_shape(content_type, body):
    assert shape_of(Message({}, content_type, body)) is None
