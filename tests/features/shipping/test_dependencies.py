"""Which file names a project's dependencies, and what Cyme reads there."""

import json

import pytest

from cyme.cli.shipping import _has_src_layout
from cyme.features.shipping.dependencies.reading import read_dependencies
from cyme.features.shipping.programs import BuildFailed

PROJECT = '[project]\nname = "shop"\n'
POETRY = '[[package]]\nname = "a"\nversion = "1"\n'


def write(root, files, encoding="utf-8"):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text, encoding, newline="\n" if encoding == "utf-8" else "\r\n")


@pytest.fixture
def read(tmp_path):
    def read(files, workdir="", encoding="utf-8"):
        write(tmp_path, files, encoding)
        return read_dependencies(tmp_path, workdir, None)

    return read


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("uv.lock", "requirements.txt"),
        ("uv.lock", "api/pyproject.toml"),
        ("api/requirements.txt", "requirements.txt"),
        ("api/pyproject.toml", "requirements.txt"),
        ("requirements/prod.txt", "pyproject.toml"),
        ("pyproject.toml", "setup.py"),
    ],
)
def test_which_file_counts(read, first, second):
    files = {name: PROJECT if "pyproject" in name else "" for name in (first, second)}
    assert read(files, "api").file == first


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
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


@pytest.mark.parametrize(
    ("files", "python"),
    [
        ({".python-version": "# ours\n3.12.4\n"}, "3.12"),
        ({"runtime.txt": "python-3.10.1"}, "3.10"),
        ({"pyproject.toml": f'{PROJECT}requires-python = ">=3.12"'}, ">=3.12"),
        ({"pyproject.toml": '[tool.poetry.dependencies]\npython = "^3.9"'}, ">=3.9"),
    ],
)
def test_the_python_of_a_project(read, files, python):
    assert read({"requirements.txt": "", **files}).python == python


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
        'b==1 ; (python_version < "3.11") and (python_version >= "3.9") and (sys_platform == "p")',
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
        ({"Pipfile": ""}, "pipenv lock"),
        ({"poetry.lock": POETRY}, "poetry export"),
        (older_poetry('b = "*"', a=""), "lacks b.*poetry lock"),
        (older_poetry('a = "*"', a="", A=""), "several versions.*poetry export"),
        (older_poetry('a = {python = "3.8 || 3.9"}', a=""), "several ranges.*poetry export"),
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
