"""What is shipped: licence, metadata, the wheel and the source distribution."""

import re
import runpy
import shutil
import sys
import tarfile
import tomllib
import zipfile
from email import message_from_string
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

import cyme
from cyme.api.page.files import page_files
from cyme.base.runtime.build import commit
from tests.house.checkout import ROOT

NOT_SHIPPED = shutil.ignore_patterns(
    ".*", "__pycache__", "*.egg-info", "_build", "_pictures", "build", "dist"
)

#: What branches that were started in the checkout leave behind.
INSTANCES = "instances"


def not_shipped(directory, names):
    """Return what of a directory of the checkout is no part of the source."""
    at_top = {INSTANCES} if Path(directory) == ROOT else set()
    return NOT_SHIPPED(directory, names) | at_top


@pytest.fixture(scope="module")
def release():
    """Return the functions of bin/release."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.syspath_prepend(ROOT / "bin")
        return SimpleNamespace(**runpy.run_path(str(ROOT / "bin/release")))


@pytest.fixture(scope="module")
def checkout(release, tmp_path_factory):
    """Return a repository with the present files in one commit, and one uncommitted module."""
    path = tmp_path_factory.mktemp("checkout")
    shutil.copytree(ROOT, path, ignore=not_shipped, dirs_exist_ok=True)
    git = partial(release.run, "git", "-c", "user.name=n", "-c", "user.email=n@test", cwd=path)
    git("init")
    git("add", ".")
    git("commit", "-m", "m")
    (path / "cyme/uncommitted.py").touch()
    return path


@pytest.fixture(scope="module")
def distributions(release, checkout, tmp_path_factory):
    return release.build(sys.executable, checkout, "HEAD", tmp_path_factory.mktemp("build"))


def test_the_licence_is_bsd_with_its_holder():
    text = (ROOT / "LICENSE").read_text()
    assert text.startswith("BSD 3-Clause License\n")
    assert "The Cyme developers" in text
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["license"] == "BSD-3-Clause"


def test_the_changes_begin_with_this_version(release):
    assert release.newest_version((ROOT / "CHANGES.rst").read_text()) == cyme.__version__


def test_a_release_refuses_a_wheel_whose_version_is_not_that_of_the_changes(release, tmp_path):
    (tmp_path / "cyme-1.2.1-py3-none-any.whl").touch()
    (tmp_path / "cyme_worker-1.2.10-py3-none-any.whl").touch()
    assert release.wheel_of("cyme", "1.2.1", tmp_path).name == "cyme-1.2.1-py3-none-any.whl"
    with pytest.raises(SystemExit, match=r"begins with 1\.2\.1, but"):
        release.wheel_of("cyme_worker", "1.2.1", tmp_path)


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.timeout(300)
def test_the_wheel_holds_the_package_and_nothing_else(distributions):
    (wheel,) = distributions.glob("cyme-*.whl")
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
        metadata = message_from_string(_only(archive, names, "/METADATA"))
        entry_points = _only(archive, names, "/entry_points.txt")
    modules = {str(path.relative_to(ROOT)) for path in (ROOT / "cyme").rglob("*.py")}
    assert modules <= set(names)
    assert {"cyme/tasks/__init__.py", "cyme/py.typed"} <= set(names)
    files = (ROOT / "cyme/admin" / path for path in page_files())
    page = {str(path.relative_to(ROOT)) for path in files if path.is_file()}
    assert "cyme/admin/index.html" in page
    assert page <= set(names)
    assert {name.split("/")[0].split("-")[0] for name in names} == {"cyme"}
    assert any(name.endswith("/LICENSE") for name in names)
    assert metadata["License-Expression"] == "BSD-3-Clause"
    assert metadata["Description-Content-Type"] == "text/x-rst"
    assert "cyme-branch = cyme.branch.__main__:main" in entry_points
    assert "cyme = cyme.cli.main:main" in entry_points


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.timeout(300)
def test_the_source_distribution_can_be_tested_and_documented(distributions):
    (source,) = distributions.glob("*.tar.gz")
    with tarfile.open(source) as archive:
        names = {name.partition("/")[2] for name in archive.getnames()}
    wanted = {
        "CHANGES.rst",
        "LICENSE",
        "README.rst",
        "bin/cyme",
        "bin/cyme-branch",
        "bin/demo",
        "bin/test",
        "benchmarks/METHODS.rst",
        "benchmarks/README.rst",
        "docs/_static/manual.css",
        "docs/concepts/cluster.svg",
        "docs/conf.py",
        "docs/index.rst",
        "setup.py",
        "tests/conftest.py",
        "tests/constraints.txt",
        "tox.ini",
    }
    assert wanted <= names


def _only(archive, names, suffix):
    (name,) = [name for name in names if name.endswith(suffix)]
    return archive.read(name).decode()


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.timeout(300)
def test_a_wheel_knows_its_commit_and_has_nothing_uncommitted(release, checkout, distributions):
    (wheel,) = distributions.glob("cyme-*.whl")
    shutil.unpack_archive(wheel, checkout / "site", "zip")
    head = release.run("git", "rev-parse", "HEAD", cwd=checkout)
    assert commit(checkout / "site/cyme") == head[:8]
    assert not (checkout / "site/cyme/uncommitted.py").exists()


def test_no_text_installs_the_other_program_that_pypi_calls_cyme():
    texts = [ROOT / "README.rst", *ROOT.glob("docs/**/*.rst"), *(ROOT / "cyme").rglob("*.py")]
    pattern = re.compile(r"pipx? install (-\S+ )*['\"]?cyme")
    assert [path for path in texts if pattern.search(path.read_text())] == []
