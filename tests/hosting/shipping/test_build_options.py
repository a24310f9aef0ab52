"""Stale locks, extras, groups, workspaces and the build command, with the real uv."""

import subprocess
import sys

import pytest
from uv import find_uv_bin

from cyme.controller.application.known import KnownApplications
from cyme.controller.use_cases import Context
from cyme.hosting.shipping.loop import Builder
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.transfer import Transfers
from cyme.models.records import WorkerSpec
from tests import package_index
from tests.doubles import double
from tests.hosting.shipping import test_builds
from tests.hosting.shipping.test_builds import PACKAGE, PROJECT, printed
from tests.hosting.shipping.test_dependencies import write
from tests.package_index import PASSWORD

pytestmark = [pytest.mark.processes, pytest.mark.long]

site = test_builds.site

OFFERS = '[project.optional-dependencies]\nPDF = ["pypaper"]\n[dependency-groups]\ndev = ["lint"]\n'


def installed(bundle):
    return {each.name.split("-")[0] for each in bundle.glob(".venv/lib/*/*/*.dist-info")}


def test_a_stale_lock_of_uv_must_satisfy_the_project_unless_it_is_frozen(site):
    files = site.files("uv.lock") | {"pyproject.toml": PROJECT.replace("<2", "<3")}
    assert printed(site.ship(files)) == "1"
    assert "changed for tool. Renew it with 'uv lock'" in site.made.warnings[0]
    with pytest.raises(BuildFailed, match=r"asks for tool>=2.*'uv lock'.*--frozen"):
        site.ship({"pyproject.toml": PROJECT.replace("<2", ">=2")})
    assert printed(site.ship({}, frozen=True)) == "1"


@pytest.mark.parametrize("is_required", [False, True])
def test_another_patch_serves_where_the_named_one_is_missing(site, is_required):
    named = f"3.{sys.version_info.minor}.98"
    required = f'requires-python = "=={named}"' * is_required
    files = {"pyproject.toml": PROJECT + required, ".python-version": named}
    assert printed(site.ship(files)) == "1"
    assert f"Python {named}, which uv can neither find" in site.made.warnings[0]


def test_a_further_machine_takes_another_patch_too(site):
    minor = f"3.{sys.version_info.minor}"
    with site.directories.tools(WorkerSpec()) as tools:
        assert tools.create_environment(f"{minor}.98", fallback=minor).startswith(minor)


def test_a_mirror_makes_no_lock_stale_and_the_error_explains_its_urls(site):
    files = site.files("uv.lock")
    site.env = {"UV_DEFAULT_INDEX": site.login_url.replace("127.0.0.1", "localhost")}
    with pytest.raises(BuildFailed, match=r"from 127\.0\.0\.1.*no mirror.*uv export"):
        site.ship(files)
    assert "not from the mirror localhost" in site.made.warnings[0]


@pytest.mark.parametrize(
    ("kind", "project"),
    [("uv.lock", PROJECT), ("pyproject.toml", PROJECT), ("pyproject.toml", PACKAGE)],
    ids=["lock", "project", "package"],
)
def test_extras_and_groups_stay_until_they_are_cleared(site, kind, project):
    for name in ("pypaper", "lint"):
        package_index.add_module(site.index, name, "1")
    files = site.files(kind, project + OFFERS) | {"src/shop/__init__.py": ""}
    with pytest.raises(BuildFailed, match=r"no extra dev\. It offers --extra pdf, --group dev"):
        site.ship(files, extras=("dev",))
    assert {"pypaper", "lint"} < installed(site.ship({}, extras=("Pdf",), groups=("dev",)))
    bundle = site.ship({}, extras=())
    assert installed(bundle) - {"shop"} == {"tool", "lint"}
    builder = Builder(
        double(Context), site.blobs, double(Transfers), site.directories, double(KnownApplications)
    )
    assert builder.with_advice("No module named 'paper'", bundle.name).endswith("Add --extra pdf.")


def test_a_member_of_a_workspace_gets_only_its_own_packages(site):
    package_index.add_module(site.index, "celery", "1")
    files = {
        "pyproject.toml": '[tool.uv.workspace]\nmembers = ["apps/*"]',
        "apps/web/pyproject.toml": PROJECT.replace("shop", "web"),
        "apps/shop/pyproject.toml": PROJECT.replace("tool<2", "celery"),
    }
    write(site.project, files)
    env = {**site.machine, "UV_INDEX_URL": site.login_url}
    subprocess.run(
        [find_uv_bin(), "lock", "-qp", sys.executable], cwd=site.project, env=env, check=True
    )
    site.changes = {"workdir": "/bundle/apps/shop"}
    assert installed(site.ship({})) == {"celery"}


def test_poetry_gets_its_own_source_with_its_login_and_the_project_itself(site):
    site.env = {
        "POETRY_HTTP_BASIC_OUR_OWN_USERNAME": "deploy",
        "POETRY_HTTP_BASIC_OUR_OWN_PASSWORD": PASSWORD,
    }
    files = site.files("poetry.lock") | {"pyproject.toml": PACKAGE, "src/shop/tasks.py": ""}
    files["poetry.lock"] += (
        f'source = {{type = "legacy", url = "{site.url}", reference = "our-own"}}'
    )
    assert installed(site.ship(files)) == {"tool"}
    assert "itself is not installed" in site.made.warnings[0]
    assert installed(site.ship({"src/shop/__init__.py": ""})) == {"tool", "shop"}


def test_a_machine_with_another_patch_adds_what_that_needs(site, monkeypatch):
    package_index.add_module(site.index, "outer", "1", requires=["tool"])
    package_index.add_module(site.index, "outer", "2")
    monkeypatch.setattr(
        "cyme.hosting.shipping.resolving.Resolver._pins", lambda *_: ("outer==1", "3.0.0")
    )
    assert installed(site.ship({"requirements.txt": "outer"})) == {"outer", "tool"}


def test_a_project_gets_the_uv_that_it_requires(site):
    package_index.add_module(site.index, "uv", "0.1", source="raise SystemExit('the other uv')")
    with pytest.raises(BuildFailed) as failure:
        site.ship({"pyproject.toml": f'{PROJECT}[tool.uv]\nrequired-version = "0.1"'})
    assert "the other uv" in failure.value.log


BUILD = """
import os, tool
open(os.environ["PRODUCT"], "x")
open(tool.__file__, "a").write("VERSION += '+'\\n")
assert "BROKEN" not in os.environ
"""


def test_a_build_command_begins_afresh_and_changes_no_other_bundle(site):
    site.env |= {"PRODUCT": "/bundle/shop.mo", "BROKEN": "1"}
    with pytest.raises(BuildFailed, match="--build ended with exit code 1"):
        site.ship({"requirements.txt": "tool", "build.py": BUILD}, build="python build.py")
    assert not site.directories.is_ready(site.made.bundle)
    assert site.directories.written_in(site.made.bundle) == []
    del site.env["BROKEN"]
    first, second = site.ship({}, build="python build.py"), site.ship({"shop.py": ""})
    assert printed(first) == printed(second) == "2+"
    assert next(second.glob(".venv/lib/*/*/tool.py")).stat().st_nlink == 1
    assert (second / "shop.mo").exists()
    (second / "invoice").touch()
    assert site.directories.written_in(second.name) == ["invoice"]


def test_a_build_command_runs_with_an_own_interpreter(site):
    site.changes = {"python": sys.executable, "workdir": "/bundle/api"}
    bundle = site.ship(
        {"api/build.py": "import celery; open('made', 'x')"}, build="python build.py"
    )
    assert (bundle / "api/made").exists()
    assert site.directories.is_ready(bundle.name)


def test_a_lock_that_cyme_does_not_understand_is_read_by_its_tool(site, monkeypatch):
    exporter = "--from=tool", "python", "-c", "print('tool==1')"
    monkeypatch.setattr("cyme.hosting.shipping.dependencies.exports.command", lambda *_: exporter)
    assert printed(site.ship({"Pipfile.lock": '{"default": [], "_meta": {}}'})) == "1"


def test_a_file_that_cannot_be_resolved_names_the_others(site):
    files = {"requirements.txt": "tool==99", "requirements_worker.txt": "tool"}
    with pytest.raises(BuildFailed, match=r"--requirements .* requirements_worker\.txt"):
        site.ship(files)
