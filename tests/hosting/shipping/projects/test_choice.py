"""Which file, member, group and Python of a project count."""

import json

import pytest

from cyme.hosting.shipping.dependencies import images
from cyme.hosting.shipping.dependencies.files import FILE_BYTES_MAX, text_of
from cyme.hosting.shipping.dependencies.finding import find, main_groups, member_of
from cyme.hosting.shipping.programs import BuildFailed
from tests.hosting.shipping.test_dependencies import LOCKED, PROJECT, write

WORKSPACE = PROJECT + '[tool.uv.workspace]\nmembers = ["api"]'
PIPENV = {"Pipfile.lock": json.dumps({"default": {"celery": {}}}), "requirements.txt": ""}


def test_a_huge_file_is_refused(tmp_path):
    with (tmp_path / "uv.lock").open("wb") as file:
        file.truncate(FILE_BYTES_MAX + 1)
    with pytest.raises(BuildFailed, match=r"uv\.lock is larger than 16 MiB"):
        text_of(tmp_path / "uv.lock")


@pytest.mark.parametrize("content", [b"\x1f\x8b\x08\x00\xff", "a  # café".encode("cp1252")])
def test_a_file_that_is_no_unicode_text_is_refused(tmp_path, content):
    (tmp_path / "requirements.txt").write_bytes(content)
    with pytest.raises(BuildFailed, match=r"requirements\.txt cannot be read"):
        text_of(tmp_path / "requirements.txt")


@pytest.mark.parametrize(
    ("files", "file"),
    [
        (PIPENV, "requirements.txt"),
        ({**PIPENV, "Pipfile": ""}, "Pipfile.lock"),
        ({**LOCKED, "uv.lock": "", "pyproject.toml": PROJECT + 'dependencies = ["a"]'}, "uv.lock"),
        ({"pyproject.toml": WORKSPACE, "api/pyproject.toml": PROJECT}, "api/pyproject.toml"),
        ({"api/web/setup.py": "", "api/static/page.css": ""}, "api/web/setup.py"),
    ],
    ids=["lost its Pipfile", "has its Pipfile", "is only stale", "no lock", "one has a file"],
)
def test_a_lock_counts_while_it_has_a_project_and_else_the_nearest_file(tmp_path, files, file):
    write(tmp_path, files)
    assert find(tmp_path, "api").file == file


def test_a_lock_uses_its_manifest_and_not_the_requirements_beside_it(tmp_path):
    write(tmp_path, LOCKED)
    assert find(tmp_path, "").unused == ("requirements.txt",)


def test_an_app_in_a_subdirectory_gets_the_member_above_it(tmp_path):
    lock = '[[package]]\nname = "api"\ndependencies = [{name = "celery"}]'
    member = '[project]\nname = "api"'
    write(tmp_path, {"pyproject.toml": WORKSPACE, "uv.lock": lock, "api/pyproject.toml": member})
    assert member_of(tmp_path, "uv.lock", "api/src") == "api"


@pytest.mark.parametrize(("project", "groups"), [("", ("worker",)), (PROJECT, ())])
def test_the_group_with_celery_is_chosen_if_there_are_only_groups(tmp_path, project, groups):
    tables = '[dependency-groups]\nworker = ["celery"]\nweb = ["flask"]'
    write(tmp_path, {"pyproject.toml": project + tables})
    assert main_groups(tmp_path / "pyproject.toml") == groups


@pytest.mark.parametrize("other", ["node_modules/gyp/Dockerfile", "shop/query.sql"])
def test_a_foreign_package_and_any_other_file_name_no_python(tmp_path, other):
    write(tmp_path, {"Dockerfile": "FROM python:3.12", other: "FROM python:3.9"})
    assert images.versions(tmp_path, "") == {"3.12": "Dockerfile"}
