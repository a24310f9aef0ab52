"""Workers pass revoked ids on to each other, and forget those of expired tasks at their end."""

import pytest
from celery.worker import state
from celery.worker.consumer import Mingle
from celery.worker.control import Panel

from cyme.inside.worker import revokes
from cyme.worker_protocol.commands import ANSWER_IN
from tests.doubles import recorder, stub


@pytest.fixture
def worker(worker):
    worker.start(revokes.install)
    state.revoked.update(["revoked", "expired elsewhere"])
    worker.receive("revoked")
    worker.receive("expired", expires="2001-01-01T00:00:00+00:00")
    return worker


def saved(worker):
    for step in worker.app.steps["worker"]:
        step(worker).close(worker)
    return set(state.revoked)


def test_a_running_worker_swaps_the_expired_ids_with_a_new_one(worker):
    answer = worker.ask("hello", from_node="w2@box", **{revokes.EXPIRED: ["expired elsewhere"]})
    assert (answer[revokes.EXPIRED], saved(worker)) == (["expired"], {"revoked"})


def test_a_new_worker_keeps_the_answers_before_an_unreadable_one(worker):
    def broadcast(*_, callback, reply, **__):
        assert reply
        callback({"w1@box": None, "w2@box": {revokes.EXPIRED: ["expired elsewhere"]}})
        raise ValueError("pickle")

    worker.app.control.broadcast = broadcast
    assert list(Mingle.send_hello(None, worker.consumer)) == ["w2@box"]
    assert saved(worker) == {"revoked"}


@pytest.mark.parametrize(
    ("is_of_cyme", "more", "answers"), [(True, [], False), (True, ["t9"], True), (False, [], True)]
)
def test_a_worker_with_the_same_ids_does_not_answer(worker, is_of_cyme, more, answers):
    hello = recorder(Panel.data["hello"])
    node = worker.app.control.mailbox.Node("w1@box", handlers={"hello": hello})
    own = {revokes.EXPIRED: []} if is_of_cyme else {}
    node.dispatch("hello", {"from_node": "w2@box", "revoked": [*state.revoked, *more], **own})
    assert hello.called is answers


def test_a_new_worker_names_its_format_and_reconnects_if_its_hello_is_cut_off(worker):
    worker.app.control.mailbox.serializer = "pickle"
    worker.consumer.connection_errors = (ConnectionError,)
    broadcast = stub(worker.app.control, "broadcast", side_effect=ConnectionError)
    with pytest.raises(ConnectionError):
        Mingle.send_hello(None, worker.consumer)
    assert broadcast.call_args.args[1][ANSWER_IN] == "pickle"


def test_a_worker_does_not_answer_its_own_hello(worker):
    assert worker.ask("hello", from_node=worker.hostname, **{revokes.EXPIRED: []}) is None
