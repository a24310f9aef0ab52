"""Which hooks are known, from their source, to own no port, lock or file."""

import gc
import logging
import socket
import threading
from functools import partial

import pytest
from celery import bootsteps

from cyme.inside.programs.harmless_code import is_harmless

logger = logging.getLogger(__name__)
LOCK = threading.Lock()
IS_OFF = False
IS_ON = True


def logs(**_):
    logger.info("ready %s", 1)


def listens(**_):
    socket.create_server(("127.0.0.1", 0))


def closes(connection):
    connection.close()


def recurses():
    recurses()


def listens_if_turned_on():
    if IS_OFF:
        listens()


def listens_unless_turned_on():
    if not IS_ON:
        listens()


def returns_early():
    if IS_ON:
        return
    listens()


def locks():
    with LOCK:
        pass


def decorates():
    @listens
    def inner():
        pass


def imports():
    import shop_metrics  # noqa: F401, PLC0415 - it never runs


def hands_over():
    sorted([1], key=listens)


def logs_an_object():
    logger.info("ready %s", LOCK)


def opens():
    open("pid")  # noqa: PTH123, SIM115 - it never runs


async def awaits():
    pass


class Tagging(logging.Filter):
    pass


class Listening(logging.Filter):
    def __init__(self):
        listens()


class QuietStep(bootsteps.StartStopStep):
    def start(self, parent):
        logs()


class ListeningStep(bootsteps.StartStopStep):
    def start(self, parent):
        listens()


def tags():
    logger.addFilter(Tagging())


def filters_by_a_port():
    logger.addFilter(Listening())


@pytest.mark.parametrize(
    "hook",
    [
        *(logs, logs_an_object, closes, recurses, tags, partial(logs), gc.collect, QuietStep),
        *(listens_if_turned_on, listens_unless_turned_on, returns_early),
    ],
)
def test_a_hook_that_calls_only_known_code_is_harmless(hook):
    assert is_harmless(hook)


@pytest.mark.parametrize(
    "hook",
    [
        listens,
        locks,
        decorates,
        imports,
        hands_over,
        opens,
        awaits,
        filters_by_a_port,
        ListeningStep,
    ],
)
def test_any_other_hook_may_own_something(hook):
    assert not is_harmless(hook)


def test_a_hook_of_too_many_functions_is_not_read_to_its_end(monkeypatch):
    monkeypatch.setattr("cyme.inside.programs.harmless_code.FUNCTIONS_MAX", 0)
    assert is_harmless(logs)
    assert not is_harmless(QuietStep)
