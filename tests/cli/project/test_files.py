"""Which files of a project are read, and what is said of those that are not shipped."""

import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from cyme.cli.project import interpreters, tree
from cyme.cli.project.interpreters import Interpreter, as_stated, find_python, installer
from cyme.cli.project.packing import warnings_on
from cyme.cli.project.secret_files import has_secret
from cyme.cli.project.variables import variables_in
from cyme.client.packing import Project
from tests.cli.dev.projects import write

MO = "locale/de/LC_MESSAGES/shop.mo"
PO = "locale/de/LC_MESSAGES/shop.po"


def packed(root, files, needed=()):
    """Return a project that ships some files, and seems to need those of them that are ignored."""
    write(root, files)
    shipped = tuple(each for each in files if each not in needed)
    return Project(
        root=root, archive=root / "archive", digest="digest", size=0, files=shipped, left_out=(),
        is_checkout=True, commit=None, has_changes=False, needed=needed,
    )  # fmt: skip


def test_only_the_small_texts_that_may_concern_workers_are_read(tmp_path, monkeypatch):
    monkeypatch.setattr(tree, "FILE_BYTES_MAX", 20)
    files = {
        "start": "celery",
        "Procfile": "w: ./work",
        "views.py": "print()",
        "page.js": "celery",
        "large": "celery" * 4,
        "binary": "\0celery",
    }
    assert tree.search(write(tmp_path, files)).texts.keys() == {"start", "Procfile"}


def test_an_environment_named_env_is_no_file_of_variables(tmp_path):
    (tmp_path / ".env").mkdir()
    read = variables_in([tmp_path / ".env"], {})
    assert (read.summary, read.warnings) == ("", [])


@pytest.mark.parametrize(
    ("name", "text", "is_secret"),
    [
        ("jwt.pem", "", True),
        ("push.json", '{"a": "-----BEGIN PRIVATE KEY-----"}', True),
        ("local.py", "DB = 'postgres://shop:hush@db/shop'", True),
        ("local.py", "SECRET_KEY = 'hush'", True),
        ("local.py", "SECRET_KEY = other", False),
        ("uv.lock", 'tiktoken = ">=0.7"', False),
        ("login.html", "Password: here", False),
    ],
)
def test_a_secret_is_recognized_by_its_name_or_its_text(tmp_path, name, text, is_secret):
    assert has_secret(write(tmp_path, {name: text}) / name) is is_secret


def test_a_secret_is_named_apart_from_the_files_that_should_be_included(tmp_path):
    needed = (MO, "jwt.pem", "rates.json")
    others, secrets = warnings_on(packed(tmp_path, dict.fromkeys(needed, ""), needed), None)
    assert f"not shipped: rates.json; {MO}. Add them as in --include '*.mo'" in others
    assert "not shipped: jwt.pem. If tasks need them" in secrets


@pytest.mark.parametrize(("file", "is_django"), [("manage.py", True), ("notes.md", False)])
def test_only_manage_py_shows_that_django_compiles_the_translations(tmp_path, file, is_django):
    (warning,) = warnings_on(packed(tmp_path, {PO: "", file: "import django"}), None)
    assert ("compilemessages" in warning) is is_django


def test_the_environment_with_the_stated_version_is_taken(answer):
    answer(Interpreter, "has_version", False, True)
    found = Interpreter("/active/python", "the active environment", ["/own/python"])
    assert as_stated(found, "3.12", Path()).path == "/own/python"


def test_the_file_of_a_project_shows_how_to_create_its_environment(tmp_path):
    write(tmp_path, {"api/poetry.lock": ""})
    assert installer([tmp_path / "api", tmp_path]) == "(cd api && poetry install)"
    assert installer([tmp_path]) == ""


def test_poetry_is_asked_without_the_environment_of_conda(tmp_path, monkeypatch):
    asked = []

    def run(_command, *, env, **_):
        asked.append(env)
        return SimpleNamespace(stdout="")

    write(tmp_path, {"poetry.lock": "", "poetry": ""})
    (tmp_path / "poetry").chmod(0o755)
    programs = SimpleNamespace(**vars(subprocess) | {"run": run})
    monkeypatch.setattr(interpreters, "subprocess", programs)
    find_python([tmp_path], None, {"PATH": str(tmp_path), "CONDA_PREFIX": "/conda"})
    assert asked[0] == {"PATH": str(tmp_path)}
