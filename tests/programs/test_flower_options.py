"""The options that Flower would get from variables and from its file."""

import io
import json
import os
import sys
from unittest.mock import patch

import pytest

from cyme.inside.programs import flower_options
from cyme.inside.programs.sender import main as sender
from tests.programs.processes import Ended, ending_os, module


@pytest.fixture(autouse=True)
def _installed_flower(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    with patch.dict(sys.modules, flower=module("flower", is_real=True)):
        yield


def test_only_the_variables_and_the_options_that_are_set_are_reported(tmp_path):
    (tmp_path / "flowerconfig.py").write_text("port = 5566\nother = 1")
    os.environ.update(FLOWER_DEBUG="1", SHOP_PASSWORD="secret")
    assert flower_options.report("", "", ["port", "address"]) == {
        "variables": {"FLOWER_DEBUG": "1"},
        "file": "flowerconfig.py",
        "values": {"port": 5566},
    }


def test_a_file_imports_the_real_flower_where_there_is_one(tmp_path):
    (tmp_path / "flowerconfig.py").write_text("from flower import is_real")
    assert flower_options.report("", "", ["is_real"])["values"] == {"is_real": True}


def test_the_answer_and_the_output_are_written_before_the_sender_begins(monkeypatch, tmp_path):
    request = io.StringIO(json.dumps({"app": "shop", "conf": "", "names": []}))
    written = []

    def serve(*_):
        written.extend((tmp_path / name).read_text() for name in ("answers", "output"))

    monkeypatch.setattr(sender, "serve", serve)
    monkeypatch.setattr(flower_options, "import_application", print)
    monkeypatch.setattr(flower_options, "os", ending_os())
    with (tmp_path / "answers").open("w") as answers, (tmp_path / "output").open("w") as output:
        monkeypatch.setattr(flower_options, "take_standard_files", lambda: (request, answers))
        with patch.object(sys, "stdout", output), pytest.raises(Ended):
            flower_options.main()
    assert written == ['{"variables": {}, "file": "flowerconfig.py", "values": {}}\n', "shop\n"]
