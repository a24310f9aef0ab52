"""Questions and commands for one watched worker."""

import pytest

from cyme.brokers.interfaces import Control
from cyme.brokers.monitors import Brokers
from cyme.errors import Conflict, DeadlineExceeded
from cyme.models.inspection import TASKS_MAX
from cyme.watching.watch.use_cases import WatchedWorkers
from cyme.watching.workers.use_cases import Workers
from tests.controller.house import OPERATOR
from tests.doubles import double, recorder


@pytest.fixture
def answers():
    return {}


@pytest.fixture
def control(answers):
    return double(
        Control,
        ask=lambda _nodes, command, *_, **__: {"a@h": answers.get(command, "nonsense")},
    )


@pytest.fixture
def workers(shop, control):
    known = double(Workers, is_supervised="w1@b1".__eq__)
    return WatchedWorkers(shop.context, known, double(Brokers, control=lambda _broker: control))


def test_details_have_the_latest_revoked_ids_and_nothing_for_a_malformed_answer(workers, answers):
    answers.update(stats={"pid": 5}, revoked=["oldest", *["t"] * TASKS_MAX])
    details = workers.details("a@h")
    assert (details.stats, details.revoked) == ({"pid": 5}, ["t"] * TASKS_MAX)
    assert (details.conf, details.queues) == ({}, [])


@pytest.mark.parametrize(
    ("command", "given", "reply"),
    [
        ("pool_grow", {"n": 2}, "done"),
        ("time_limit", {"task": "pay"}, "done; Celery applies them after pool_restart"),
        ("shutdown", {}, "it ends when its running tasks have finished"),
    ],
)
def test_a_command_is_answered_and_recorded(shop, workers, answers, control, command, given, reply):
    answers[command] = {"ok": "done"}
    assert workers.control("a@h", command, given, caller=OPERATOR) == reply
    assert shop.last_event().reason.startswith(command)
    assert control.shutdown.called is (command == "shutdown")


def test_a_refusal_an_instance_and_an_unknown_name_are_errors(shop, workers, answers, control):
    answers["pool_grow"] = {"error": "it is solo"}
    with pytest.raises(Conflict, match="refused pool_grow: it is solo"):
        workers.control("a@h", "pool_grow", {}, caller=OPERATOR)
    with pytest.raises(Conflict, match="the instance 'w1'"):
        workers.control("w1@b1", "shutdown", {}, caller=OPERATOR)
    with pytest.raises(DeadlineExceeded):
        workers.control("typo@h", "shutdown", {}, caller=OPERATOR)
    with pytest.raises(Conflict, match="watches no workers"):
        shop.service.watched_workers.details("a@h")
    control.shutdown.assert_not_called()


def test_no_question_is_broadcast_once_no_worker_is_left(workers, control):
    control.ask = recorder(control.ask, return_value={})
    assert workers.inspect(["a@h"], ["stats", "conf"]) == {}
    assert [each.args[:2] for each in control.ask.mock_calls] == [(["a@h"], "stats")]
