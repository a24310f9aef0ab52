"""The options of ``cyme flower`` in each spelling, and as a configuration file assigns them."""

import json
import os
import socket
import subprocess
from types import SimpleNamespace

import pytest

from cyme.cli.exits import BadUsage
from cyme.cli.flower import airflow, application, directories, translation
from cyme.cli.flower.celery_options import leading_options, source_of
from cyme.cli.flower.options import Option, with_configuration
from cyme.cli.flower.start import watch_environment
from cyme.cli.project.interpreters import Interpreter
from tests.doubles import double

PASSWORD = {"basic_auth": Option("ann:secret", "FLOWER_BASIC_AUTH")}


@pytest.fixture
def start(tmp_path):
    """Return a function that gives the variables of the watch for some words."""
    usual = {"CYME_STATE_DIR": str(tmp_path / "state"), "CYME_WATCH_PYTHON": "/shop/python"}
    return lambda *words, **environ: watch_environment({}, words, usual | environ)


@pytest.fixture
def reader(monkeypatch, tmp_path):
    """The program that reads ``flowerconfig.py``. It gives ``answer``, and notes how it starts."""
    (tmp_path / "flowerconfig.py").touch()
    reader = SimpleNamespace(answer={"variables": {}, "values": {"port": 7}, "file": "own.py"})

    def popen(command, *, stdin, env, **_):
        channel = socket.socket(fileno=os.dup(stdin))
        channel.sendall(f"{json.dumps(reader.answer) if reader.answer else ''}\n".encode())
        program = double(subprocess.Popen, pid=7)
        vars(reader).update(channel=channel, python=command[0], env=env, program=program)
        return program

    monkeypatch.setattr(application, "subprocess", SimpleNamespace(Popen=popen))
    yield reader
    reader.channel.close()


def test_a_file_is_read_by_the_named_python_and_without_the_variables_of_cyme(
    start, reader, answer
):
    answer(Interpreter, "fails_at", False)
    variables = start(CYME_TOKEN="secret", COLOUR="red")
    assert variables["CYME_ADDRESS"] == "[::]:7"
    reader.program.wait.assert_called_once_with()
    assert (reader.python, reader.env) == ("/shop/python", {"COLOUR": "red"})


def test_a_file_that_fails_stops_the_start_with_its_error(start, reader):
    reader.answer = {"error": "No module named 'keys'"}
    with pytest.raises(BadUsage, match=r"No module named 'keys'\. The interpreter was /shop/py"):
        start()


@pytest.mark.parametrize(("is_old", "why"), [(True, "older than"), (False, "did not report")])
def test_a_reader_without_an_answer_stops_the_start(start, reader, answer, is_old, why):
    reader.answer = None
    answer(Interpreter, "fails_at", is_old)
    with pytest.raises(BadUsage, match=why):
        start()


def test_a_missing_file_with_another_name_stops_the_start(start):
    with pytest.raises(BadUsage, match=r"The configuration file own\.py does not exist"):
        start("--conf=own.py")


def test_without_an_environment_and_a_celery_command_the_python_is_a_guess(tmp_path):
    guess = application.find_python([tmp_path], None, {}).path
    assert application.interpreter("shop", {"PATH": str(tmp_path)}) == guess


def test_a_history_that_cannot_persist_stops_the_start(start, monkeypatch):
    monkeypatch.setattr(directories, "is_writable", lambda path: path.suffix != ".cyme")
    with pytest.raises(BadUsage, match="Name another place in --db"):
        start("--persistent")


@pytest.mark.parametrize("words", ["-Ashop", "-A=shop", "-A shop", "--app=shop", "--app shop"])
def test_an_option_of_celery_has_each_of_its_spellings(words):
    assert leading_options([*words.split(), "flower"]) == ({"app": "shop"}, ["flower"])


def test_a_flag_is_the_source_of_a_value_before_its_variable():
    assert source_of("broker", {"broker": "redis://a"}, {"BROKER_URL": "redis://b"}) == "--broker"


def test_only_the_variables_of_airflow_with_a_value_are_its_options():
    environ = {"FLOWER_PORT": "7", "AIRFLOW__CELERY__FLOWER_HOST": ""}
    assert airflow.options_of(environ) == {}


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("url_prefix", None, ""),
        ("url_prefix", "flower", "flower"),
        ("read_only", False, ""),
        ("read_only", True, "1"),
        ("basic_auth", ["ann:a", "bob:b"], "ann:a,bob:b"),
    ],
)
def test_a_value_of_the_file_becomes_a_text(name, value, text):
    assert with_configuration({}, {name: value}, "own.py")[name].value == text


def test_a_password_with_a_comma_is_not_split_into_two_logins():
    with pytest.raises(BadUsage, match="cannot take an item with a comma"):
        with_configuration({}, {"basic_auth": ["ann:a,bob:b"]}, "own.py")


@pytest.mark.parametrize("value", [None, []])
def test_a_file_does_not_take_a_password_away(capfd, value):
    assert with_configuration(PASSWORD, {"basic_auth": value}, "own.py") == PASSWORD
    assert capfd.readouterr().err.endswith("so FLOWER_BASIC_AUTH applies.\n")


def test_a_password_from_a_missing_variable_stops_the_start():
    with pytest.raises(BadUsage, match=r"basic_auth in own\.py must be USER:PASSWORD"):
        translation.check(with_configuration({}, {"basic_auth": None}, "own.py"))


def test_localhost_is_the_loopback_address(start):
    assert start("--address=localhost")["CYME_ADDRESS"] == "127.0.0.1:5555"


def test_the_files_of_tls_have_no_effect_at_a_unix_socket(start, capfd):
    variables = start("--unix_socket=flower.sock", "--certfile=a.pem", "--keyfile=b.pem")
    assert not {"CYME_TLS_CERT", "CYME_TLS_KEY"} & variables.keys()
    assert capfd.readouterr().err.count("serves TLS at a Unix socket") == 2


def test_buckets_are_set_only_if_some_are_given(start):
    assert "CYME_FLOWER_BUCKETS" not in start()
    assert start("--task_runtime_metric_buckets=1,5,inf,")["CYME_FLOWER_BUCKETS"] == "1, 5"
