"""What the file of each tool asks for, and what else it offers."""

import json

import pytest

from cyme.hosting.shipping.dependencies import graph, offers, pins
from cyme.hosting.shipping.dependencies.files import NotUnderstood
from cyme.hosting.shipping.dependencies.graph import Need, Package
from cyme.hosting.shipping.dependencies.reading import (
    absent_paths,
    read_dependencies,
    staleness,
    unmet,
)
from cyme.hosting.shipping.dependencies.syntax import allows
from cyme.hosting.shipping.dependencies.values import Dependencies, Selection
from cyme.hosting.shipping.programs import BuildFailed
from cyme.values import replace
from tests.hosting.shipping.test_dependencies import PROJECT, write

SELECTION = Selection(python="3.11.7")
WINDOWS = "sys_platform == 'win32'"


@pytest.fixture
def read(tmp_path):
    """Write some files, and read the first."""

    def read(files, **selection):
        write(tmp_path, files)
        return read_dependencies(tmp_path, next(iter(files)), replace(SELECTION, **selection))

    return read


def package(name, version="1", more=""):
    return f'[[package]]\nname = "{name}"\nversion = "{version}"\n{more}\n'


# --- requirements and projects -------------------------------------------------------------------


@pytest.mark.parametrize("line", ["./libs/money", "money @ https://files.test/money.zip"])
def test_a_file_with_hashes_is_a_lock_although_a_direct_package_has_none(read, line):
    assert read({"requirements.txt": f"celery==5.5 --hash=sha256:aa\n{line}"}).is_pinned


def test_only_the_local_packages_that_were_not_shipped_are_absent(read, tmp_path):
    asked = read({"requirements.txt": "./here\n./gone", "here/setup.py": ""})
    assert absent_paths(tmp_path, asked) == ["./gone"]


def test_only_an_option_with_local_links_gets_the_path_of_the_project(read, tmp_path):
    index = "--index-url https://index.test"
    asked = read({"requirements.txt": f"{index}\n-f wheels"})
    assert asked.options_in(tmp_path) == [index, f"--find-links {(tmp_path / 'wheels').as_uri()}"]


@pytest.mark.parametrize("more", ["[build-system]", 'dynamic = ["dependencies"]'])
def test_a_project_that_needs_its_build_tool_is_installed_itself(read, more):
    asked = read({"pyproject.toml": PROJECT + more})
    assert (asked.requirements, asked.is_project) == (["-e ."], False)


@pytest.mark.parametrize(
    "files", [{"requirements.txt": "celery", "pyproject.toml": PROJECT}, {"poetry.lock": ""}]
)
def test_only_a_lock_with_a_manifest_can_be_stale(tmp_path, files):
    write(tmp_path, files)
    assert staleness(tmp_path / next(iter(files)), SELECTION) is None


@pytest.mark.parametrize(("version", "is_allowed"), [("0.2.9", True), ("0.3.0", False)])
def test_a_caret_fixes_the_first_number_that_is_not_zero(version, is_allowed):
    assert allows("^0.2.3", version) is is_allowed


# --- PDM -----------------------------------------------------------------------------------------


def test_the_entry_of_an_extra_is_no_second_package(read):
    groups = 'groups = ["default"]\n'
    plain = package("celery", more=groups + 'dependencies = ["kombu"]')
    extra = package("celery", more=groups + 'extras = ["redis"]\ndependencies = ["redis"]')
    asked = read({"pdm.lock": plain + extra})
    assert (asked.requirements, asked.needs) == (["celery==1"], {"celery": {"kombu"}})


@pytest.mark.parametrize(
    ("more", "why"),
    [
        ("", ("pyproject.toml asks for celery>=5", "pdm lock --update-reuse")),
        ('[tool.pdm.resolution.overrides]\ncelery = "4"', None),
    ],
)
def test_a_lock_without_a_hash_is_stale_for_a_need_that_nothing_overrides(tmp_path, more, why):
    lock = "[metadata.lock_inputs]\n" + package("celery", "4")
    project = PROJECT + 'dependencies = ["celery>=5"]\n' + more
    write(tmp_path, {"pdm.lock": lock, "pyproject.toml": project})
    assert staleness(tmp_path / "pdm.lock", SELECTION) == why


# --- Pipenv --------------------------------------------------------------------------------------


def test_the_groups_of_pipenv_are_its_other_categories_with_packages(read):
    lock = {"_meta": {"sources": []}, "default": {"a": {}}, "develop": {"b": {}}, "docs": {}}
    assert read({"Pipfile.lock": json.dumps(lock)}).groups == {"dev": {"b"}}


def test_a_package_that_is_locked_for_another_system_satisfies_nothing(tmp_path):
    lock = {"_meta": {}, "default": {"celery": {"version": "==5", "markers": WINDOWS}}}
    write(tmp_path, {"Pipfile.lock": json.dumps(lock), "Pipfile": '[packages]\ncelery = "*"'})
    assert unmet(tmp_path / "Pipfile.lock", SELECTION) == "Pipfile asks for celery"


# --- Poetry --------------------------------------------------------------------------------------


@pytest.mark.parametrize(("extra", "names"), [("cache", ["redis==1"]), ("images", [])])
def test_an_optional_package_comes_only_with_its_own_extra(read, extra, names):
    project = (
        '[tool.poetry.dependencies]\nredis = {version = "*", optional = true}\n'
        '[tool.poetry.extras]\ncache = ["redis"]\nimages = []'
    )
    asked = read({"poetry.lock": package("redis"), "pyproject.toml": project}, extras=(extra,))
    needed = [each for each in asked.requirements if 'python_version < "3"' not in each]
    assert [each.split()[0] for each in needed] == names


def test_the_details_of_a_package_that_is_not_selected_need_no_lock(tmp_path):
    project = PROJECT + 'dependencies = ["celery"]\n[tool.poetry.dependencies]\nredis = "^5"'
    lock = package("celery", more='groups = ["main"]')
    write(tmp_path, {"poetry.lock": lock, "pyproject.toml": project})
    assert unmet(tmp_path / "poetry.lock", SELECTION) is None


# --- following a lock ----------------------------------------------------------------------------


def names_needed(needs):
    packages = [Package({"name": name}, "", own) for name, own in needs.items()]
    return [entry["name"] for entry, _ in graph.needed([Need("a")], packages, SELECTION)]


def test_packages_without_versions_may_need_each_other():
    assert names_needed({"a": [Need("b")], "b": [Need("a")], "c": []}) == ["a", "b"]


def test_a_lock_with_too_many_ways_is_given_up(monkeypatch):
    monkeypatch.setattr(graph, "_NEEDS_MAX", 5)
    ways = [Need("b", markers=(f"os_name == '{each}'",)) for each in range(9)]
    with pytest.raises(NotUnderstood, match="too many markers"):
        names_needed({"a": ways, "b": []})


def test_an_absolute_and_a_relative_path_are_one_source():
    assert pins.source_of("file:///home/ann/shop/libs/money") == pins.source_of("libs/money")


@pytest.mark.parametrize(("marker", "lacking"), [(WINDOWS, None), ("", "celery[redis]")])
def test_an_extra_needs_only_its_packages_for_this_system(marker, lacking):
    celery = pins.Pin(name="celery", extras={"redis": [Need("redis", markers=(marker,))]})
    assert pins.unmet([Need("celery", extras=frozenset({"redis"}))], [celery], SELECTION) == lacking


# --- offers --------------------------------------------------------------------------------------


@pytest.mark.parametrize("extras", [{"cache": {"redis"}}, None], ids=["offered", "not known yet"])
def test_a_selection_is_refused_only_for_a_name_that_is_surely_missing(extras):
    asked = Dependencies(file="setup.py", directory=".", extras=extras)
    with pytest.raises(BuildFailed, match=r"setup\.py has no group lint"):
        offers.check(asked, replace(SELECTION, extras=("cache",), groups=("lint",)))


def test_the_other_extras_are_those_that_would_add_a_package():
    extras = {"cache": {"redis"}, "images": {"pillow"}, "empty": set()}
    assert offers.unselected(extras, ["cache"], {}) == {"images": ["pillow"]}


def test_an_error_without_a_missing_module_gets_no_advice():
    assert offers.advice("KeyError: 'DATABASE_URL'", {"images": ["pillow"]}, {}) == ""
