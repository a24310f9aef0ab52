"""Parameters and files of the command line, and the warnings of what an instance overrides."""

import pytest

from cyme.cli import files, inheritance, last_queue
from cyme.cli.exits import BadUsage
from cyme.cli.parameters import json_object, parameters_in, parameters_with_files
from cyme.client import App, Apps, Instances
from cyme.client.replies.workers import AppInfo
from tests.cli.replies import instance, model

pytestmark = pytest.mark.usefixtures("still_branch")

OF_APP = {"env": {"DEBUG": "1"}, "own_env": {}}


@pytest.mark.parametrize(
    ("words", "refusal"),
    [
        (["unset_env=A", "env.DEBUG="], "env.DEBUG= and unset_env both unset variables"),
        (["labels=zone=a", "labels.disk=ssd"], "labels is given twice."),
        (["pool=solo", "pool=gevent"], "pool is given twice."),
    ],
)
def test_parameters_that_contradict_each_other_are_refused(words, refusal):
    with pytest.raises(BadUsage, match=refusal):
        parameters_in(words, OF_APP)


def test_a_password_becomes_a_part_of_the_broker_that_is_given_with_it():
    parameters = parameters_in(["broker=amqp://me@mq//", "password=a/b"])
    assert parameters == {"broker": "amqp://me:a%2Fb@mq//"}


def test_without_a_file_the_variables_are_no_part_of_a_change():
    assert parameters_with_files(["pool=solo"], OF_APP, [""], print) == {"pool": "solo"}


@pytest.mark.parametrize("text", [None, ""])
def test_options_may_be_left_empty(text):
    assert json_object(text, "options") is None


def test_options_that_are_no_object_are_refused():
    with pytest.raises(BadUsage, match="The options must be a JSON object"):
        json_object("[1]", "options")


def test_a_file_that_is_too_large_is_refused_and_not_cut(tmp_path, monkeypatch):
    monkeypatch.setattr(files, "BYTES_MAX", 4)
    (tmp_path / "large").write_text("12345")
    with pytest.raises(BadUsage, match="large cannot be read: it is larger than"):
        files.read_bytes("large")


def test_an_empty_name_is_no_file_of_variables():
    assert files.read_variables("") == {}


@pytest.mark.parametrize(
    ("text", "refusal"),
    [("A=1\nwhat is this\n", "line 2: it must be NAME=value"), ("A=${CYME_UNSET?}", "demands one")],
)
def test_a_faulty_env_file_is_refused(text, refusal):
    with pytest.raises(BadUsage, match=refusal):
        files.env_variables([(".env", text)], print)


def test_only_a_changed_variable_that_an_instance_overrides_is_named(session, answer, capfd):
    own = instance("w1", own=["env"], own_env={"A": "0", "B": "0"})
    answer(Instances, "all", [own, instance("w2")])
    app = AppInfo({"name": "shop", "env": {"A": "1", "B": "1"}})
    inheritance.warn_of_overrides(session, app, {"env": {"A": "1", "B": "2"}, "pool": "solo"})
    assert capfd.readouterr().err == "The instance w1 keeps its own B.\n"


def test_only_the_parts_of_the_app_that_an_instance_loses_are_named(session, answer, capfd):
    answer(Apps, "get", model(App, name="shop", arguments="-E --loglevel=INFO", labels={"a": "b"}))
    members = {"arguments": "--loglevel=DEBUG", "labels": {"c": "d"}}
    inheritance.warn_of_replaced(session, [instance("w1").info, AppInfo({})], members)
    warning = "arguments of w1 replaces that of its app, which also has -E.\n"
    assert capfd.readouterr().err == warning


def test_with_nowait_the_branch_is_not_asked_what_is_overridden(session, answer):
    session.given.values["nowait"] = True
    instances = answer(Instances, "all", [])
    apps = answer(Apps, "get", model(App, name="shop", arguments=""))
    inheritance.warn_of_overrides(session, AppInfo({"name": "shop"}), {"arguments": "-E"})
    inheritance.warn_of_replaced(session, [instance("w1").info], {"arguments": "-E"})
    assert instances == apps == []


@pytest.mark.parametrize(
    "members",
    [{"queues": ["mails"]}, {"celery_app": "shop"}, {"celery_app": "shop", "queues": ["sms"]}],
)
def test_an_instance_that_does_not_fall_back_to_an_application_gets_no_warning(
    session, capfd, members
):
    last_queue.warn(session, [instance("w1", **members).info], ["mails"])
    assert capfd.readouterr().err == ""
