"""A stack that cannot be read is explained by what py-spy has said."""

import shutil
from subprocess import CompletedProcess

import pytest

from cyme.errors import NotFound, NotSupported
from cyme.hosting.supervisor.celery_multi import stacks
from tests.doubles import recorder


@pytest.fixture
def run(monkeypatch):
    monkeypatch.setattr(stacks, "run", run := recorder(stacks.run))
    return run


def test_a_machine_without_the_program_names_its_package(run, monkeypatch):
    monkeypatch.setattr(shutil, "which", lambda *_, **__: None)
    with pytest.raises(NotSupported, match="pip install py-spy"):
        stacks.read_stacks(7, 1.0)
    run.assert_not_called()


@pytest.mark.parametrize(
    ("said", "error", "words"),
    [
        (b"Permission Denied: Try again", NotSupported, "CAP_SYS_PTRACE"),
        (b"Error: No such process", NotFound, "It has ended"),
        (b"It is no Python\nat all", NotSupported, "cannot read process 7: It is no Python$"),
    ],
)
def test_a_failure_of_the_program_becomes_advice(run, monkeypatch, said, error, words):
    monkeypatch.setattr(shutil, "which", lambda *_, **__: "/opt/py-spy")
    run.return_value = CompletedProcess([], 1, b"", said)
    with pytest.raises(error, match=words):
        stacks.read_stacks(7, 1.0)
