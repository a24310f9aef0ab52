import pickle
from datetime import UTC, datetime

import pytest
from celery import Celery
from kombu.utils.json import dumps

from cyme.brokers.tasks.kept_arguments import whole_arguments

LONG = "word " * 500 + "the end"


def read(args, kwargs, write=lambda body: dumps(body).encode(), **options):
    message = Celery(set_as_current=False).amqp.as_task_v2("id", "pay", args, kwargs, **options)
    return whole_arguments(message.headers, write(message.body))


@pytest.mark.parametrize(
    "value", [LONG, list(range(900)), (1, (2,)), {1: {"a": {"b": [3]}}}, datetime.now(UTC).date()]
)
def test_the_body_has_what_the_header_has_cut(value):
    whole = read([4711, value], {"note": LONG})
    assert (whole.texts.kwargs, whole.why_not_whole) == (repr({"note": LONG}), "")
    assert "..." not in whole.texts.args


@pytest.mark.parametrize("described", ["('4242...',)", "<hidden>", "()", ""])
def test_what_a_sender_hides_stays_hidden(described):
    whole = read(["4242 4242 hush"], {"note": LONG}, argsrepr=described)
    assert (whole.texts.args, whole.texts.kwargs) == (described, repr({"note": LONG}))
    assert "argsrepr" in whole.why_not_whole


@pytest.mark.parametrize("write", [pickle.dumps, lambda _: b"[" * 100_000, lambda _: b"7"])
def test_a_body_that_is_no_task_in_json_leaves_the_header(write):
    whole = read([4711], {}, write)
    assert (whole.texts.args, whole.texts.kwargs) == ("[4711]", "{}")
    assert "not plain JSON" in whole.why_not_whole


def test_a_large_body_is_not_decoded():
    arguments = whole_arguments({"argsrepr": "('xx...',)"}, b'[["%s"], {}, {}]' % (b"x" * 2**20))
    assert arguments.texts.args == "('xx...',)"
    assert arguments.why_not_whole.startswith("The message is over 1 MiB")
