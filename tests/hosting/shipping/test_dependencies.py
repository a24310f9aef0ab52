"""Which file names a project's dependencies, and what Cyme reads there."""

import json

import pytest

from cyme.cli.shipping.draft import _has_src_layout
from cyme.hosting.shipping.dependencies import images, pythons
from cyme.hosting.shipping.dependencies.finding import find, main_groups
from cyme.hosting.shipping.dependencies.reading import absent_paths, read_dependencies
from cyme.hosting.shipping.dependencies.values import Dependencies, Selection
from cyme.hosting.shipping.programs import BuildFailed

PROJECT = '[project]\nname = "shop"\n'
POETRY = '[[package]]\nname = "a"\nversion = "1"\n'


def write(root, files, encoding="utf-8"):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text, encoding, newline="\n" if encoding == "utf-8" else "\r\n")


@pytest.fixture
def read(tmp_path):
    def read(files, workdir="", encoding="utf-8", **selection):
        write(tmp_path, files, encoding)
        return read_dependencies(
            tmp_path, find(tmp_path, workdir).file, Selection(**{"python": "3.11.7", **selection})
        )

    return read


LOCKED = {"pyproject.toml": PROJECT, "requirements.txt": "", "uv.lock": POETRY}
WORKSPACE = {**LOCKED, "pyproject.toml": '[tool.uv.workspace]\nmembers = ["a*"]'}


@pytest.mark.parametrize(
    ("files", "file"),
    [
        (LOCKED, "uv.lock"),
        ({**LOCKED, "uv.lock": ""}, "requirements.txt"),
        ({**LOCKED, "uv.lock": "", "poetry.lock": POETRY}, "poetry.lock"),
        ({**LOCKED, "uv.lock": "", "pdm.lock": POETRY}, "pdm.lock"),
        ({"requirements.txt": "", "poetry.lock": POETRY}, "requirements.txt"),
        ({**LOCKED, "api/pyproject.toml": PROJECT}, "api/pyproject.toml"),
        ({**WORKSPACE, "api/pyproject.toml": PROJECT, "api/requirements.txt": ""}, "uv.lock"),
        ({"requirements.txt": "", "api/requirements.txt": ""}, "api/requirements.txt"),
        ({"requirements/prod.txt": "", "pyproject.toml": PROJECT}, "requirements/prod.txt"),
        ({"setup.py": "", "pyproject.toml": PROJECT}, "pyproject.toml"),
        ({"api/docs/setup.py": "", "api/web/setup.py": ""}, "api/web/setup.py"),
    ],
)
def test_which_file_counts(tmp_path, files, file):
    write(tmp_path, files)
    assert find(tmp_path, "api").file == file


def test_an_app_keeps_its_file_and_the_unused_ones_are_named(tmp_path):
    more = {"requirements/base.txt": "", "requirements/dev.txt": ""}
    write(tmp_path, {**LOCKED, **more, "requirements.txt": "-r requirements/base.txt"})
    found = find(tmp_path, "", earlier="requirements.txt")
    assert (found.file, found.preferred) == ("requirements.txt", "uv.lock")
    assert found.unused == ("uv.lock", "pyproject.toml", "requirements/dev.txt")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_requirements_with_includes_however_they_were_saved(read, encoding):
    files = {
        "requirements.txt": "a  # café\n-r more\\b.txt\n--pre\n",
        "more/b.txt": "b\\\n>1\n--constraint=c.txt\n-r ../requirements.txt",
        "more/c.txt": "c<2",
    }
    it = read(files, encoding=encoding)
    assert (it.requirements, it.constraints, it.options) == (["a", "b >1"], ["c<2"], ["--pre"])


@pytest.mark.parametrize(
    ("line", "is_local"),
    [
        ("-e .[redis]", True),
        ("libs/a", True),
        ("-e shared", True),
        ("a-1-py3-none-any.whl", True),
        ("--find-links=wheels", True),
        ("-f https://example.org/wheels", False),
        ("a @ https://example.org/a-1-py3-none-any.whl", False),
        ("a.b>=1", False),
    ],
)
def test_what_is_installed_from_the_archive(read, line, is_local):
    assert read({"requirements.txt": line}).has_local is is_local


def requiring(python):
    return {"pyproject.toml": f'{PROJECT}requires-python = "{python}"'}


@pytest.mark.parametrize(
    ("files", "requests"),
    [
        ({}, ["3.11"]),
        ({".python-version": "# ours\n3.12.4\n"}, ["3.12.4"]),
        ({"runtime.txt": "python-3.10.1"}, ["3.10"]),
        (requiring(">=3.12"), [">=3.12"]),
        (requiring(">=3.11.4"), [">=3.11.4,==3.11.*", ">=3.11.4"]),
        ({**requiring(">=3.12.2"), ".python-version": "3.12"}, ["==3.12.*,>=3.12.2"]),
        ({"setup.py": "setup(python_requires='<3.10')"}, ["<3.10"]),
        (
            {"pyproject.toml": '[tool.poetry.dependencies]\npython = "3.9 || ^3.12"'},
            ["3.9", "<4,>=3.12"],
        ),
    ],
)
def test_the_python_of_a_project(tmp_path, files, requests):
    write(tmp_path, files)
    assert pythons.allowed(tmp_path, "requirements.txt", "").requests("3.11") == requests


@pytest.mark.parametrize(
    ("text", "minor"),
    [
        ("FROM node:20\r\nFROM --platform=x library/python:3.9.2-slim AS app", "3.9"),
        ("# FROM python:3.12\nFROM python:3.7", ""),
    ],
)
def test_the_python_of_a_dockerfile(tmp_path, text, minor):
    write(tmp_path, {"Dockerfile": text})
    assert "".join(images.versions(tmp_path, "backend")) == minor


@pytest.mark.parametrize(
    ("required", "pin", "file", "requests", "fallback", "has_doubt"),
    [
        (">=3.11", "3.12.4", "uv.lock", ["3.12.4"], "3.12", False),
        (">=3.12.2", "3.12.4", "uv.lock", ["3.12.4"], ">=3.12.2,==3.12.*", False),
        (">=3.12.2", "", "pyproject.toml", [">=3.12.2"], "", False),
        ("==3.12.4", "", "pyproject.toml", ["3.12.4"], "3.12", False),
        ("==3.12.4", "", "uv.lock", ["3.12.4"], "", False),
        (">=3.12.2", "3.12.1", "uv.lock", ["==3.12.*,>=3.12.2"], "", True),
        (">=3.12", "3.11", "pyproject.toml", [">=3.12"], "3.11", True),
    ],
)
def test_the_python_of_a_machine_without_the_named_one(
    tmp_path, required, pin, file, requests, fallback, has_doubt
):
    write(tmp_path, {**requiring(required), ".python-version": pin, "uv.lock": ""})
    found = pythons.allowed(tmp_path, file, "")
    assert (found.requests(), found.fallback, bool(found.doubt)) == (requests, fallback, has_doubt)
    exact = pythons.allowed(tmp_path, file, "", "3.12.9")
    assert (exact.requests(), exact.fallback) == (["3.12.9"], "")


def test_the_lock_of_poetry_gives_its_main_group(read):
    lock = f'{POETRY}groups = ["main"]\nmarkers = {{main = "m"}}\n{POETRY}groups = ["dev"]'
    assert read({"poetry.lock": lock}).requirements == ["a==1 ; m"]


def older_poetry(main, **packages):
    """Return the files of a project of Poetry 1, whose lock has no groups."""
    lock = (
        f'[[package]]\nname = "{name}"\nversion = "1"\nfiles = [{{hash = "h"}}]\n'
        f"[package.dependencies]\n{needs}\n"
        for name, needs in packages.items()
    )
    project = f'[tool.poetry.dependencies]\npython = "^3.9"\n{main}'
    return {"pyproject.toml": project, "poetry.lock": "".join(lock)}


def test_an_older_lock_of_poetry_gives_what_the_main_group_needs(read):
    files = older_poetry(
        'A_a = {extras = ["x"]}\nunused = {optional = true}',
        **{"a-a": """b = {optional = true, markers = 'extra == "x"'}\n"""
                  """c = {optional = true, markers = 'extra == "y"'}"""},
        b='"a.a" = "*"', c="", unused="", pytest='b = "*"',
    )  # fmt: skip
    assert read(files).requirements == ["a-a==1 --hash=h", "b==1 --hash=h"]


def test_an_older_lock_of_poetry_passes_its_markers_on(read):
    files = older_poetry(
        'a = {markers = "m"}\nb = {python = ">=3.9,<3.11", platform = "p"}\nd = "*"',
        a='c = [{markers = "n"}, {markers = "o"}]\nd = "*"', b="", c="", d="",
    )  # fmt: skip
    assert [each.removesuffix(" --hash=h") for each in read(files).requirements] == [
        "a==1 ; (m)",
        'b==1 ; (python_version < "3.11" and python_version >= "3.9") and (sys_platform == "p")',
        "c==1 ; (m) and (n) or (m) and (o)",
        "d==1",
    ]


def test_the_lock_of_pipenv_gives_its_default_packages_and_its_index(read):
    meta = {"sources": [{"name": "own", "url": "https://$USER:${WORD}@example.org"}]}
    lock = {"_meta": meta, "default": {"a": {"version": "==1"}}, "develop": {"b": {}}}
    it = read({"Pipfile.lock": json.dumps(lock)})
    assert it.requirements == ["a==1"]
    assert it.options == ["--extra-index-url https://${USER}:${WORD}@example.org"]


@pytest.mark.parametrize(
    ("files", "words"),
    [
        ({"pyproject.toml": "[tool.ruff]"}, "--requirements"),
        ({"requirements.txt": "-r ../other.txt"}, "not among the shipped files"),
        ({"uv.lock": "<<<<<<<"}, "uv.lock cannot be read"),
        ({"Pipfile.lock": "{}"}, "unexpected structure"),
        ({"pyproject.toml": "[dependency-groups]\nmain = []"}, "--group main"),
        ({"Pipfile": ""}, "pipenv lock"),
        ({"pyproject.toml": "[tool.poetry]"}, "poetry lock"),
    ],
)
def test_a_refusal_says_why(read, files, words):
    with pytest.raises(BuildFailed, match=words):
        read(files)


def test_src_is_on_the_path_unless_it_could_hide_a_library(tmp_path):
    write(tmp_path, {"pyproject.toml": PROJECT, "src/shop/__init__.py": ""})
    assert _has_src_layout(tmp_path)
    write(tmp_path, {"src/celery.py": ""})
    assert not _has_src_layout(tmp_path)


GROUPS = '[dependency-groups]\nmain = ["celery"]\ndev = ["a", {include-group = "main"}]\n'


def test_groups_alone_are_a_project_unless_it_has_another_file(read, tmp_path):
    assert read({"pyproject.toml": GROUPS}, groups=("dev",)).requirements == ["a", "celery"]
    assert main_groups(tmp_path / "pyproject.toml") == ("main",)
    assert read({"backend/requirements.txt": "b"}).requirements == ["b"]


def test_a_file_with_celery_is_a_guess_where_no_usual_one_exists(tmp_path):
    files = {"a/requirements-dev.txt": "celery", "a/requirements-x.txt": "x", "a/b/c.txt": "celery"}
    write(tmp_path, {**files, "a/b/requirements.txt": "-r c.txt"})
    assert find(tmp_path, "")[:2] == ("a/b/requirements.txt", "a guess, because it names Celery")


def test_a_table_may_have_the_syntax_of_the_latest_toml(read):
    project = 'project = {\n name = "shop",\n dependencies = ["a"],\n}'
    assert read({"pyproject.toml": project}).settings[1] == ["a"]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("ops/live/app/image", 'ARG V="3.12.1-slim"\nFROM python:${V} AS base\nFROM base'),
        ("docker/web.Dockerfile", "FROM ghcr.io/astral-sh/uv:python3.12-bookworm"),
        ("render.yaml", "- key: PYTHON_VERSION\n  value: 3.12.4"),
        ("mise.toml", '[tools]\npython = "3.12"'),
    ],
)
def test_the_python_of_production_comes_first(tmp_path, name, text):
    others = {"Dockerfile.dev": "FROM python:3.13", "tests/Dockerfile": "FROM python:3.9"}
    write(tmp_path, {name: text, **others})
    assert [*images.versions(tmp_path, "").items()] == [("3.12", name), ("3.13", "Dockerfile.dev")]


@pytest.mark.parametrize(
    ("text", "minors"),
    [
        ("FROM ubuntu:24.04\nRUN apt-get install \\\n python3-pip", ["3.12", "3.9"]),
        ("FROM debian:bookworm-slim AS app\nRUN apt install python3-venv", ["3.11", "3.9"]),
        ("FROM ubuntu:22.04\nRUN apt install python3-pip python3.13", ["3.9"]),
        ("FROM ubuntu:22.04\nRUN apt install python3-pip && uv sync", ["3.9"]),
        ("FROM ubuntu:latest\nRUN apt install python3-pip", ["3.9"]),
        ("FROM debian:12\nRUN apt install nginx python3", ["3.9"]),
    ],
)
def test_the_python_of_a_distribution_comes_before_a_contributed_image(tmp_path, text, minors):
    write(tmp_path, {"docker/release/Dockerfile": text, "contrib/Dockerfile": "FROM python:3.9"})
    assert [*images.versions(tmp_path, "")] == minors


def test_another_python_is_a_doubt_only_if_it_has_the_best_evidence():
    stated = {"3.13": "Dockerfile", "3.14": "agents/Dockerfile"}
    assert images.not_taken({"3.13": "Dockerfile"}, "3.13.2") == ""
    assert images.not_taken(stated, "3.14.1").startswith("Dockerfile has Python 3.13, and the")
    assert "3.14, perhaps for another service" in images.not_taken(stated, "3.13.2")


def test_a_local_package_for_another_platform_may_be_absent(tmp_path):
    lines = ["./lib", "./windows ; sys_platform == 'win32'"]
    asked = Dependencies(file="requirements.txt", directory=".", requirements=lines)
    assert absent_paths(tmp_path, asked) == ["./lib"]
