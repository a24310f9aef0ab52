"""The sender's answers about results, serializers and logins, and its loop."""

import json
from base64 import b64decode
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from kombu import Connection
from kombu.exceptions import OperationalError
from kombu.serialization import registry

from cyme.inside.loading import Loaded
from cyme.inside.programs.loaded_files import LoadedFiles
from cyme.inside.programs.sender import logins, main, results, serializing
from cyme.inside.programs.sender.results import plain
from tests.doubles import double, stub
from tests.programs.processes import nothing


def test_each_answer_is_written_at_once_and_the_end_of_input_ends_it(app, monkeypatch, tmp_path):
    app.task(name="shop.late", acks_late=True, shared=False)(nothing)
    lines = iter([json.dumps({"names": ["shop.pay", "shop.late", "unknown"]}), ""])
    readable = iter([[True], [True], []])
    monkeypatch.setattr(main, "select", SimpleNamespace(select=lambda *_: [next(readable)]))
    monkeypatch.setattr(main, "load", lambda *_: Loaded(app, {}))
    with (tmp_path / "answers").open("w") as answers:
        requests = SimpleNamespace(readline=lines.__next__)
        main.serve(requests, answers, double(LoadedFiles, moments=list), "shop")
        assert (tmp_path / "answers").read_text() == '{"files": [], "late": ["shop.late"]}\n'


@pytest.mark.parametrize(("value", "plain"), [({1}, [1]), (b"\xffa", "\ufffda"), (1j, "1j")])
def test_a_value_without_json_becomes_a_list_or_a_text(value, plain):
    assert results.plain(value) == plain


@pytest.mark.parametrize(("backend", "why"), [(None, "no result_backend"), ("rpc://", "rpc://")])
def test_an_application_that_keeps_no_results_says_so(app, backend, why):
    app.conf.result_backend = backend
    assert why in results.results(app, ["t1"])["note"]
    assert why in results.aborted(app, "t1")["why"]


def test_only_tasks_with_a_stored_state_are_found(app, tmp_path):
    app.conf.result_backend = f"file://{tmp_path}"
    assert results.aborted(app, "t1") == {}
    found = {"t1": {"status": "ABORTED", "result": None, "traceback": None}}
    assert results.results(app, ["t1", "unknown"]) == {"found": found}


def test_a_body_is_written_by_a_serializer_that_exists_and_is_accepted(app):
    app.conf.update(task_serializer="missing", accept_content=["missing", "application/x-yaml"])
    answer = serializing.serialized(app, "[1]")
    assert answer["type"] == registry.name_to_type["yaml"]
    assert b64decode(answer["body"]) == b"- 1\n"


def test_a_body_that_no_serializer_can_write_is_refused(app):
    app.conf.accept_content = ["missing"]
    why = "kombu has no serializer for missing (accept_content)"
    assert serializing.serialized(app, "[1]") == {"why": why}


@pytest.mark.parametrize(
    ("is_open", "answer"), [(True, {}), (False, {"failed": "PermissionError: wrong password"})]
)
def test_a_changed_password_matters_only_without_an_open_connection(app, is_open, answer):
    connection = double(Connection, connected=is_open, alt=[])
    connection.transport = SimpleNamespace(driver_type="amqp")
    connection.ensure_connection.side_effect = PermissionError("wrong password")
    sender = SimpleNamespace(
        pool=SimpleNamespace(connection=connection),
        producer_or_acquire=lambda: nullcontext(SimpleNamespace(connection=connection)),
        connection_for_write=lambda: connection,
        tasks={"shop.pay": SimpleNamespace(ignore_result=True)},
    )
    assert logins.tried_logins(sender, "shop.pay") == answer


def test_another_transport_is_tried_with_a_read(app):
    assert app.pool.connection.transport.driver_type == "memory"
    stub(app, "connection_for_read", side_effect=OperationalError("denied"))
    assert logins.tried_logins(app, "shop.pay")["failed"].endswith("OperationalError: denied")


def test_bytes_in_a_result_become_text():
    assert plain(b"caf\xc3\xa9 \xff") == "caf\xe9 \ufffd"
