"""What the branch makes of the answers of an application's program, and when it replaces that."""

import gevent
import pytest

from cyme.brokers.connection.serializers import Serialized
from cyme.brokers.tasks import kept_application
from cyme.brokers.tasks.application import (
    FAILING_S_MAX,
    LOAD_S_MAX,
    LOADED_S_MAX,
    ApplicationTasks,
)
from cyme.brokers.tasks.kept_application import KeptApplication
from cyme.errors import AWAIT_LOAD, BrokerUnavailable, InvalidRequest, NotSupported
from cyme.models.application import ApplicationSource
from cyme.models.tasks import TaskRequest
from cyme.values import replace

T = 60.0
SECRET = "hush-hush-4711"
SOURCE = ApplicationSource(celery_app="shop", python="python", env=(("API_TOKEN", SECRET),))
MAIL = TaskRequest(id="u1", name="mail")
REFUSED_LOGIN = "WRONGPASS invalid username-password pair"


@pytest.fixture
def application(interpreter, clock):
    application = ApplicationTasks(SOURCE, interpreter, clock)
    yield application
    application.close()


@pytest.fixture
def kept_one(interpreter, clock, monkeypatch):
    monkeypatch.setattr(kept_application, "KEEP_ALIVE_PERIOD_S", 0)
    application = KeptApplication(SOURCE, interpreter, clock)
    application.load(timeout_s=T)
    yield application
    application.close()


# --- loading ------------------------------------------------------------------------------------


@pytest.mark.parametrize("forks", [False, True])
def test_a_load_takes_one_program_and_one_request(application, interpreter, forks):
    interpreter.forks = forks
    application.load(timeout_s=T)
    assert (len(interpreter.programs), interpreter.asked) == (1, ["ready"])


def test_an_application_that_does_not_load_is_asked_nothing_more(application, interpreter):
    interpreter.answers["ready"] = {"error": f"KeyError: {SECRET}"}
    with pytest.raises(BrokerUnavailable, match="could not abort the task: KeyError") as caught:
        application.abort("u1", timeout_s=T)
    assert SECRET not in caught.value.detail
    assert (interpreter.asked, interpreter.programs[0].ended.ready()) == (["ready"], True)


def test_a_slow_load_outlasts_its_caller_but_not_its_limit(application, interpreter, clock):
    interpreter.hang_at("ready")
    with pytest.raises(BrokerUnavailable) as caught:
        application.load(timeout_s=0.001)
    assert caught.value.suggests(AWAIT_LOAD)
    clock.advance(LOAD_S_MAX)
    with pytest.raises(BrokerUnavailable, match="did not load within 600 s"):
        application.load(timeout_s=0.001)


def test_beat_is_not_asked_in_the_little_time_that_a_load_has_left(application, interpreter, clock):
    interpreter.answers["ready"] = lambda: clock.advance(0.6 * T) or {}
    with pytest.raises(BrokerUnavailable) as caught:
        application.beat_schedule("", is_new=False, is_dry_run=True, timeout_s=T)
    assert (caught.value.suggests(AWAIT_LOAD), interpreter.asked) == (True, ["ready"])


def test_a_request_does_not_pass_an_earlier_one(application, interpreter):
    has_arrived = interpreter.hang_at("abort")
    earlier = gevent.spawn(application.abort, "u1", timeout_s=T)
    has_arrived.wait()
    try:
        with pytest.raises(BrokerUnavailable, match="still busy with an earlier request"):
            application.load(timeout_s=0.001)
    finally:
        earlier.kill()


# --- refusals -----------------------------------------------------------------------------------


def test_a_backend_without_states_cannot_abort(application, interpreter):
    interpreter.answers["abort"] = {"why": "it stores no states"}
    with pytest.raises(NotSupported, match="cannot be aborted: it stores no states"):
        application.abort("u1", timeout_s=T)


def test_arguments_that_do_not_fit_are_an_invalid_request(application, interpreter):
    interpreter.answers["send"] = {"refused": "args", "why": f"{SECRET} is one too many"}
    with pytest.raises(InvalidRequest, match="is one too many") as caught:
        application.send(MAIL, timeout_s=T)
    assert SECRET not in caught.value.detail


@pytest.mark.parametrize(
    ("method", "given"), [("serialize", "{}"), ("decode", Serialized(b"", "own", "binary"))]
)
def test_a_serializer_that_fails_gives_its_reason_without_secrets(
    application, interpreter, method, given
):
    interpreter.answers[method] = {"why": f"the key {SECRET} is too short"}
    with pytest.raises(NotSupported, match="is too short") as caught:
        getattr(application, method)(given, timeout_s=T)
    assert SECRET not in caught.value.detail


# --- relayed brokers ----------------------------------------------------------------------------


def test_the_failure_of_a_broker_shows_no_secret(application, interpreter):
    interpreter.answers["broker"] = {"unavailable": f"{SECRET} has expired"}
    reason = application.at_broker({}, timeout_s=T)["unavailable"]
    assert (reason.endswith("has expired"), SECRET in reason) == (True, False)


def test_a_request_whose_login_is_refused_is_repeated_by_a_new_program(
    application, interpreter, clock
):
    application.load(timeout_s=T)
    clock.advance(1)
    answers = [{"unavailable": REFUSED_LOGIN}, {"answer": 3}]
    interpreter.answers["broker"] = lambda: answers.pop(0)
    assert application.at_broker({}, timeout_s=T) == {"answer": 3, "refused": REFUSED_LOGIN}
    assert len(interpreter.programs) == 2


def test_a_request_that_was_not_tried_is_no_sign_of_recovery(application, interpreter, clock):
    for answer in ({"unavailable": "it is down"}, {}):
        interpreter.answers["broker"] = answer
        application.at_broker({}, timeout_s=T)
    clock.advance(FAILING_S_MAX + 1)
    application.at_broker({}, timeout_s=T)
    assert len(interpreter.programs) == 2


# --- the application that stays loaded ----------------------------------------------------------


def test_a_kept_application_serves_its_source_also_with_the_default_broker(kept_one):
    def with_variable(name):
        return replace(SOURCE, env=(*SOURCE.env, (name, "amqp://")))

    assert kept_one.serves(with_variable("CELERY_BROKER_URL"))
    assert not kept_one.serves(with_variable("OTHER"))


def test_a_kept_application_is_not_replaced_for_its_age(kept_one, interpreter, clock):
    clock.advance(10 * LOADED_S_MAX)
    kept_one.keep()
    kept_one.send(MAIL, timeout_s=T)
    assert len(interpreter.programs) == 1


def test_a_kept_application_that_has_ended_is_replaced_unasked(kept_one, interpreter):
    interpreter.programs[0].end()
    kept_one.keep()
    assert (len(interpreter.programs), kept_one.is_loaded) == (2, True)


def test_a_kept_application_whose_password_is_refused_is_replaced(kept_one, interpreter, clock):
    interpreter.answers["logins"] = {"failed": REFUSED_LOGIN}
    clock.advance(FAILING_S_MAX + 1)
    kept_one.keep()
    assert len(interpreter.programs) == 2


def test_a_kept_application_sends_nothing_while_a_server_is_down(kept_one, interpreter):
    interpreter.answers["logins"] = {"failed": f"{SECRET}@db is down"}
    with pytest.raises(BrokerUnavailable, match="@db is down") as caught:
        kept_one.send(MAIL, timeout_s=T)
    assert (SECRET in caught.value.detail, "send" in interpreter.asked) == (False, False)
