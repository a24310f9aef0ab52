"""Deploy, dev and import read a ``.env`` file alike."""

import os
from pathlib import Path

import pytest

from cyme.cli.exits import BadUsage
from cyme.cli.files import read_env_files
from cyme.cli.importing.files import services_in
from cyme.cli.importing.services import Sources
from cyme.cli.project.variables import variables_in
from tests.cli.dev.projects import write


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("STAGE", "live")


@pytest.mark.parametrize(
    ("written", "value", "doubts"),
    [
        ("${STAGE}-${HOST_1}", "live-db", 0),
        ("${UNSET:-${STAGE}$b}", "live$b", 0),
        ("$2b$12$abc${", "$2b$12$abc${", 0),
        ("'pa$${word}'", "pa$${word}", 0),
        ("pa$$word", "pa$$word", 1),
        ("$HOST_1/0", "$HOST_1/0", 1),
        ('"Order ${order_id} of ${STAGE}"', "Order ${order_id} of live", 1),
        ("${UNSET:-${OTHER}}", "${OTHER}", 1),
        ("'${STAGE}'", "${STAGE}", 1),
    ],
)
def test_the_commands_agree(tmp_path, written, value, doubts):
    write(tmp_path, {".env": f"HOST_1=db\nX={written}", "Procfile": "w: celery"})
    warnings = []
    assert read_env_files([".env"], warnings.append)["X"] == value
    assert variables_in([Path(".env")], os.environ).values["X"] == value
    assert services_in([Path("Procfile")], Sources(os.environ))[0].env["X"] == value
    assert len(warnings) == doubts


def test_a_later_file_sees_and_replaces_an_earlier_one(tmp_path):
    write(tmp_path, {"a": "STAGE=test\nA=${UNSET}", "b": "A=${STAGE}"})
    assert read_env_files("ab", print) == {"STAGE": "test", "A": "test"}
    read = variables_in([Path("a"), Path("b")], os.environ)
    assert read.values == {"A": "live"}
    assert read.summary == "1 from a and b; your shell overrides STAGE"


def test_the_warning_about_an_unset_name_has_no_part_of_a_password(tmp_path):
    write(tmp_path, {".env": "PW=a${hush}\nURL=${UNSET}"})
    warnings = []
    read_env_files([".env"], warnings.append)
    assert "line 1: PW refers to a variable" in warnings[0]
    assert "line 2: URL refers to UNSET" in warnings[1]


@pytest.mark.parametrize("line", ["PW=a${hush?}", "PW=${A:?hush}", "PW='hush"])
def test_a_fault_stops_a_deploy_and_is_a_warning_in_development(tmp_path, line):
    write(tmp_path, {".env": f"A=\n\n{line}"})
    with pytest.raises(BadUsage, match="env, line 3") as caught:
        read_env_files([".env"], print)
    (warning,) = variables_in([Path(".env")], {}).warnings
    assert "hush" not in warning + str(caught.value)
