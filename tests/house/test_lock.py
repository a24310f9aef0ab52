"""The lock of the test environment fits pyproject.toml, and any index can serve it."""

import tomllib

from packaging.requirements import Requirement

from cyme.models.celery_versions import NEWEST_TESTED
from tests.house.checkout import ROOT


def pins():
    return list(map(Requirement, (ROOT / "tests/constraints.txt").read_text().splitlines()))


def test_each_line_is_an_exact_version_that_pip_accepts_as_a_constraint():
    for pin in pins():
        operators = [each.operator for each in pin.specifier]
        assert (operators, pin.url, pin.extras) == (["=="], None, set()), pin


def test_the_newest_tested_celery_is_the_locked_one():
    (version,) = {each.version for pin in pins() if pin.name == "celery" for each in pin.specifier}
    assert tuple(map(int, version.split(".")[:2])) == NEWEST_TESTED


def test_each_dependency_of_the_tests_is_locked_at_an_allowed_version():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    needed = {each.name: each for each in map(Requirement, extras["test"])}
    more = [line for extra in needed.pop("cyme").extras for line in extras[extra]]
    locked = [(pin.name, each.version) for pin in pins() for each in pin.specifier]
    for need in (*needed.values(), *map(Requirement, project["dependencies"] + more)):
        versions = [version for name, version in locked if name == need.name]
        assert versions, f"the lock lacks {need}"
        assert all(each in need.specifier for each in versions), (need, versions)
