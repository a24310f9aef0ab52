"""What a lock of uv offers, and when it no longer fits its project."""

import pytest

from cyme.hosting.shipping.dependencies import uv
from cyme.hosting.shipping.dependencies.values import Dependencies, Selection
from cyme.values import replace
from tests.hosting.shipping.test_dependencies import PROJECT, write

SELECTION = Selection(python="3.11.7")
WINDOWS = "sys_platform == 'win32'"
CELERY = {"name": "celery", "specifier": ">=5"}
CHANGED = "pyproject.toml has changed for celery"
WORKSPACE = '[tool.uv.workspace]\nmembers = ["api"]\n'
ARCHIVE = "https://files.test/celery-5.zip"
PYLOCK = {
    "extras": ["cache"],
    "default-groups": ["default"],
    "dependency-groups": ["default", "lint"],
    "packages": [
        {"name": "celery"},
        {"name": "redis", "marker": "'cache' in extras"},
        {"name": "ruff", "marker": "'lint' in dependency_groups"},
    ],
}


def project(*needs, source=""):
    sources = f"[tool.uv.sources]\ncelery = {source}" if source else ""
    return f"{PROJECT}dependencies = {list(needs)}\n{sources}"


def lock_of(*copies, packages=(), **own):
    return {"package": [{"name": "shop", "metadata": {"requires-dist": copies}, **own}, *packages]}


def test_only_the_extras_of_the_project_are_offered(tmp_path):
    write(tmp_path, {"pyproject.toml": PROJECT})
    celery = {"name": "celery", "optional-dependencies": {"sqs": [{"name": "boto3"}]}}
    lock = lock_of(packages=[celery], **{"optional-dependencies": {"cache": [{"name": "redis"}]}})
    uv.read(lock, tmp_path, SELECTION, asked := Dependencies(file="uv.lock", directory="."))
    assert asked.extras == {"cache": {"redis"}}


@pytest.mark.parametrize(
    ("groups", "arguments"), [((), []), (("lint",), ["--group=lint", "--group=default"])]
)
def test_a_standard_lock_offers_its_other_groups_beside_the_default_ones(groups, arguments):
    asked = Dependencies(file="pylock.toml", directory=".")
    uv.read_pylock(PYLOCK, {}, replace(SELECTION, groups=groups), asked)
    assert (asked.extras, asked.groups) == ({"cache": {"redis"}}, {"lint": {"ruff"}})
    assert asked.arguments == arguments


@pytest.mark.parametrize(
    ("text", "lock"),
    [
        (project("celery>=5"), lock_of(CELERY)),
        (project("celery>=5", 'pywin32; os_name == "nt"'), lock_of(CELERY)),
        (project("celery>=5"), lock_of(CELERY, {"name": "pywin32", "marker": WINDOWS})),
        (project("celery>=5", source="[{index = 'own'}]"), lock_of(CELERY)),
        (project(f"celery @ {ARCHIVE}"), lock_of({"name": "celery", "url": ARCHIVE})),
        (project("celery>=5"), {"package": [{"name": "shop", "dependencies": [CELERY]}]}),
    ],
    ids=["same", "asked elsewhere", "locked elsewhere", "sources", "same file", "early uv"],
)
def test_a_lock_is_fresh_without_a_difference_on_this_machine(tmp_path, text, lock):
    write(tmp_path, {"pyproject.toml": text})
    assert uv.staleness(lock, tmp_path, "3.11.7") is None


@pytest.mark.parametrize(
    ("text", "lock", "why"),
    [
        (project(), {"package": []}, "it lacks the project shop"),
        (project("celery>=6"), lock_of(CELERY), CHANGED),
        (project("celery>=5", source="{index = 'own'}"), lock_of(CELERY), CHANGED),
        (project("celery>=6", source="{index = 'a'}"), lock_of(CELERY | {"index": "a"}), CHANGED),
        (project("celery>=5", source="{path = 'libs/celery'}"), lock_of(CELERY), CHANGED),
        (project(f"celery @ {ARCHIVE}2"), lock_of({"name": "celery", "url": ARCHIVE}), CHANGED),
    ],
    ids=["renamed", "range", "index", "range at an index", "path", "other file"],
)
def test_a_lock_is_stale_after_a_change_of_name_range_or_source(tmp_path, text, lock, why):
    write(tmp_path, {"pyproject.toml": text})
    assert uv.staleness(lock, tmp_path, "3.11.7") == why


def test_a_lock_without_the_project_does_not_satisfy_it(tmp_path):
    write(tmp_path, {"pyproject.toml": PROJECT})
    assert uv.unmet({"package": []}, tmp_path, SELECTION) == "the project shop"


def test_the_nameless_root_of_a_workspace_overrides_the_range_of_a_member(tmp_path):
    top = WORKSPACE + '[tool.uv]\noverride-dependencies = ["celery>=5"]'
    write(tmp_path, {"pyproject.toml": top, "api/pyproject.toml": project("celery<5")})
    lock = lock_of(packages=[{"name": "celery", "version": "5.5"}], dependencies=[CELERY])
    assert uv.unmet(lock, tmp_path, SELECTION) is None


@pytest.mark.parametrize(("version", "lacking"), [("5.5", None), ("4.4", "celery>=5")])
def test_of_two_locked_versions_the_one_counts_that_the_project_gets(tmp_path, version, lacking):
    write(tmp_path, {"pyproject.toml": project("celery>=5")})
    versions = [{"name": "celery", "version": each} for each in ("4.4", "5.5")]
    lock = lock_of(packages=versions, dependencies=[{"name": "celery", "version": version}])
    assert uv.unmet(lock, tmp_path, SELECTION) == lacking


def test_a_package_for_another_system_may_have_moved(tmp_path):
    text = project('celery; os_name == "nt"', source="{path = 'libs/celery'}")
    write(tmp_path, {"pyproject.toml": text})
    assert uv.unmet(lock_of(), tmp_path, SELECTION) is None
