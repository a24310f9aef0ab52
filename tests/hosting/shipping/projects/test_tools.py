"""What uv is asked and given, and how its failures are explained."""

from pathlib import Path

import pytest

from cyme.base.formats.archives import GIT_ARCHIVAL
from cyme.hosting.shipping import uv_variables
from cyme.hosting.shipping.dependencies.files import NotUnderstood
from cyme.hosting.shipping.dependencies.values import Dependencies, Format, Selection
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.resolving import NO_LOCK
from cyme.values import replace
from tests.hosting.shipping.projects.workshop import PINS, PYTHON
from tests.hosting.shipping.test_dependencies import PROJECT, write

SELECTION = Selection(python=PYTHON)


def install(workshop, files, format_=Format.REQUIREMENTS):
    """Install the first of some files, and return the last words of the command."""
    write(workshop.code, files)
    lock = replace(NO_LOCK, file=next(iter(files)), format=format_, pins=PINS)
    workshop.tools.install(lock, workshop.code)
    (call,) = workshop.calls_of("installing")
    return [Path(each).name for each in call.words[call.words.index("sync") + 1 : -2]]


def test_a_python_is_first_sought_and_then_downloaded(workshop):
    workshop.fails["the"] = "No interpreter found"
    with pytest.raises(BuildFailed, match=r"asks for Python 3\.7, which uv can neither find"):
        workshop.tools.create_environment("3.7")
    asked = [(it.words[-2], "--no-python-downloads" in it.words) for it in workshop.calls]
    assert asked == [("--python=3.7", True), ("--python=3.7", False)]


def test_a_lock_is_checked_again_without_the_index_of_the_machine(workshop):
    workshop.fails["checking"] = "It needs to be updated"
    tools = replace(workshop.tools, variables={"UV_INDEX_URL": "https://mirror.test"})
    assert not tools.accepts_lock(workshop.code)
    assert ["UV_INDEX_URL" in each.env for each in workshop.calls] == [True, False]


@pytest.mark.parametrize(("host", "is_bypassed"), [("files.test", True), ("mirror.test", False)])
def test_a_lock_with_other_hosts_bypasses_the_mirror(workshop, host, is_bypassed):
    tools = replace(workshop.tools, variables={"PIP_INDEX_URL": "https://mirror.test/simple"})
    sentence = tools.bypassed_mirror(Dependencies(file="uv.lock", directory=".", hosts={host}))
    assert (f"from {host} and not from the mirror" in str(sentence)) is is_bypassed


def test_an_odd_file_that_no_tool_can_export_is_refused(workshop):
    write(workshop.code, {"pyproject.toml": "project = 5"})
    with pytest.raises(NotUnderstood, match="unexpected structure"):
        workshop.tools.dependencies(workshop.code, "pyproject.toml", SELECTION)
    assert workshop.calls == []


def test_an_extra_that_only_uv_finds_missing_is_refused(workshop):
    workshop.says["resolving"] = "warning: shop @ file:///a does not have an extra named `cache`"
    asked = Dependencies(file="setup.py", directory=".", extras=None)
    with pytest.raises(BuildFailed, match=r"setup\.py has no extra cache"):
        workshop.tools.resolve(asked, workshop.code, "")


@pytest.mark.parametrize(
    ("log", "words"),
    [
        ("Failed to download https://files.test/a.zip", r"cannot download from files\.test\."),
        ("Failed to download https://github.test/b.zip", "ended with exit code 1$"),
        ("Failed to build https://files.test/a.zip", "ended with exit code 1$"),
    ],
)
def test_only_a_failed_download_from_a_host_of_the_lock_is_blamed_on_it(workshop, log, words):
    workshop.fails["installing"] = log
    lock = '[[package]]\nname = "a"\nsdist = {url = "https://files.test/a.zip"}'
    with pytest.raises(BuildFailed, match=words):
        install(workshop, {"uv.lock": lock}, Format.UV)


def test_a_package_of_a_private_index_is_tied_to_it(workshop):
    lock = (
        '[[package]]\nname = "money"\nversion = "1"\ngroups = ["main"]\n'
        'source = {type = "legacy", url = "https://index.test", reference = "own"}'
    )
    assert install(workshop, {"poetry.lock": lock}) == ["pins.txt", "pyproject.toml"]
    assert "https://index.test" in (workshop.tools.scratch / "sources/pyproject.toml").read_text()


def test_the_pins_of_a_lock_may_be_on_any_of_its_indexes(workshop):
    project = PROJECT + '[[tool.pdm.source]]\nname = "own"\nurl = "https://index.test"'
    words = install(workshop, {"pdm.lock": "", "pyproject.toml": project})
    assert words == ["pins.txt", "--index-strategy=unsafe-first-match"]


def test_uv_gets_the_logins_of_poetry_and_no_other_environment():
    given = {"POETRY_HTTP_BASIC_OWN_PASSWORD": "hush", "VIRTUAL_ENV": "/opt/cyme", "ROLE": "mail"}
    variables = uv_variables.translated(given)
    assert (variables["UV_INDEX_OWN_PASSWORD"], variables["ROLE"]) == ("hush", "mail")
    assert variables.keys().isdisjoint({"VIRTUAL_ENV", "UV_INDEX_URL"})


def test_the_plain_versions_of_pyenv_are_offered_the_newest_first(tmp_path):
    for name in ("3.9.2", "3.12.1", "pypy3.10", "shop"):
        (tmp_path / "versions" / name).mkdir(parents=True)
    path = uv_variables.of_pyenv({"PYENV_ROOT": str(tmp_path), "PATH": "/bin"})["PATH"]
    assert path == f"/bin:{tmp_path}/versions/3.12.1/bin:{tmp_path}/versions/3.9.2/bin"


def test_a_build_gets_a_version_only_if_git_has_described_one(tmp_path):
    assert uv_variables.of_version(tmp_path) == {}
    (tmp_path / GIT_ARCHIVAL).write_text("describe-name: v1.2-0-gabc")
    assert uv_variables.of_version(tmp_path) == {"PDM_BUILD_SCM_VERSION": "1.2"}
