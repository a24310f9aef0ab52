"""Builds environments with the real uv, from a private index on loopback."""

import hashlib
import json
import os
import shutil
import subprocess
import sys
import threading
from unittest.mock import create_autospec

import pytest
from uv import find_uv_bin

from cyme.client.packing import packed
from cyme.controller.use_cases import Context
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.locks import Lock
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.tools import Tools
from cyme.hosting.shipping.transfer import Transfers
from cyme.hosting.shipping.use_cases import Bundles
from cyme.interpreter.programs import Interpreter
from cyme.models.bundles import StepState, parts_of
from cyme.models.records import WorkerSpec
from cyme.models.records.__init__ import App
from cyme.models.requests.bundles import Choices
from tests import package_index
from tests.controller.house import ADMIN
from tests.doubles import double
from tests.hosting.shipping.test_dependencies import write
from tests.package_index import LOGIN, PASSWORD

pytestmark = [pytest.mark.processes, pytest.mark.long]

PROJECT = '[project]\nname = "shop"\nversion = "1"\ndependencies = ["tool<2"]\n'
# uv has this backend built in, so the index needs none.
PACKAGE = f'{PROJECT}[build-system]\nrequires = ["uv_build"]\nbuild-backend = "uv_build"\n'
OWN_PYTHON = f"3.{sys.version_info.minor}"


class Site:
    """A project, its index, and the part of a branch that builds it."""

    def __init__(self, top, port):
        self.index, self.project = top / "index", top / "project"
        self.url, self.login_url = f"http://127.0.0.1:{port}", f"http://{LOGIN}@127.0.0.1:{port}"
        self.env = {"PIP_INDEX_URL": self.login_url}
        self.changes, self.peers, self.made = {}, [], None
        self.machine = {
            "HOME": str(top),
            "PATH": os.defpath,
            "UV_PYTHON_DOWNLOADS": "never",
            "UV_COMPILE_BYTECODE": "0",
            "HTTPS_PROXY": self.url,  # it refuses, so nothing reaches the public index
            "UV_HTTP_RETRIES": "0",
        }
        self.interpreter = Interpreter(top, self.machine)
        self.directories = BundleDirectories(top, self.interpreter)
        self.blobs = Blobs(top)
        self._app = double(App, spec=WorkerSpec())
        context = double(
            Context, **{"records.app.return_value": self._app, "peers.infos": lambda: self.peers}
        )
        self._bundles = Bundles(context, self.blobs, double(Transfers), self.directories)

    def ship(self, files, encoding="utf-8", **choices):
        """Change some files, and return the directory of the built bundle."""
        write(self.project, files, encoding)
        with packed(self.project) as project:
            archive = self.blobs.add(project.archive.read_bytes())
        made, changes = None, {"env": self.env, **self.changes}
        while made is None or made.state is StepState.RUNNING:
            made = self._bundles.make("shop", archive, changes, Choices(**choices), caller=ADMIN)
        self.made = made
        if made.bundle is None:
            raise BuildFailed(made.detail, made.log)
        lock = self.blobs.path(parts_of(made.bundle)[1])
        assert PASSWORD not in lock.read_text()
        assert "scratch" not in lock.read_text()
        # Another branch has nothing of the resolution in its cache.
        shutil.rmtree(self.directories.root / "cache", ignore_errors=True)
        with self.directories.tools(WorkerSpec(env=tuple(self.env.items()))) as tools:
            self.directories.build(
                made.bundle,
                self.blobs.path(archive),
                Lock.read(lock),
                tools,
                self.changes.get("python"),
            )
        self._app.spec = WorkerSpec(bundle=made.bundle)
        return self.directories.root / made.bundle

    def files(self, kind, project=PROJECT):
        """Return files of one kind that ask for version 1 of ``tool``."""
        wheel = (self.index / "tool/tool-1-py3-none-any.whl").read_bytes()
        digest = f"sha256:{hashlib.sha256(wheel).hexdigest()}"
        if kind in {"uv.lock", "pylock.toml"}:
            laptop = self.project.with_name("laptop")
            write(laptop, {"pyproject.toml": project})
            command = find_uv_bin(), "export", "-qo", "pylock.toml", "-p", sys.executable
            env = {**self.machine, "UV_INDEX_URL": self.login_url}
            subprocess.run(command, cwd=laptop, env=env, check=True)
            return {"pyproject.toml": project, kind: (laptop / kind).read_text()}
        pinned = {"tool": {"version": "==1", "hashes": [digest]}}
        texts = {
            "pyproject.toml": project,
            "requirements.txt": f"tool==1 \\\n  --hash={digest}\n",
            "Pipfile.lock": json.dumps({"_meta": {}, "default": pinned}),
            "poetry.lock": '[[package]]\nname = "tool"\nversion = "1"\ngroups = ["main"]\n'
            f'files = [{{hash = "{digest}"}}]\n',
        }
        return {kind: texts[kind]}


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setattr(
        Tools, "flush", create_autospec(Tools.flush)
    )  # it waits for the writes of all other tests
    for version in "12":
        package_index.add_module(tmp_path / "index", "tool", version)
    with package_index.server(tmp_path / "index", "127.0.0.1", 0) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        site = Site(tmp_path, server.server_port)
        yield site
        site.interpreter.stop(1.0)
        server.shutdown()


def printed(bundle, program="tool", *arguments):
    command = bundle / ".venv/bin" / program, *arguments
    return subprocess.check_output(command, text=True, cwd="/").strip()


HASHED = ["uv.lock", "pylock.toml", "requirements.txt", "poetry.lock", "Pipfile.lock"]


@pytest.mark.parametrize("kind", [*HASHED, "pyproject.toml"])
def test_each_kind_installs_from_a_private_index_as_windows_saves_it(site, kind):
    assert printed(site.ship(site.files(kind), "utf-16")) == "1"


@pytest.mark.parametrize("kind", HASHED)
def test_a_replaced_wheel_is_refused_and_the_log_has_no_password(site, kind):
    files = site.files(kind)
    package_index.add_module(site.index, "tool", "1", source="# replaced")
    with pytest.raises(BuildFailed) as failure:
        site.ship(files)
    assert "mismatch" in failure.value.log
    assert PASSWORD not in failure.value.log


def test_includes_constraints_and_an_index_with_a_variable(site):
    site.env = {"INDEX_PASSWORD": PASSWORD}
    url = site.login_url.replace(PASSWORD, "${INDEX_PASSWORD}")
    files = {
        "requirements.txt": f"--index-url {url}\n-r more/base.txt",
        "more/base.txt": "tool\n-c limits.txt",
        "more/limits.txt": "tool<2",
    }
    assert printed(site.ship(files)) == "1"


def test_a_password_in_the_requirements_stays_out_of_the_lock(site):
    site.env = {}
    assert printed(site.ship({"requirements.txt": f"-i {site.login_url}\ntool"})) == "2"


def test_the_address_of_a_wheel_keeps_its_variable(site):
    site.env = {"INDEX_PASSWORD": PASSWORD}
    url = site.login_url.replace(PASSWORD, "${INDEX_PASSWORD}")
    files = {"requirements.txt": f"tool @ {url}/tool/tool-1-py3-none-any.whl"}
    assert printed(site.ship(files)) == "1"


@pytest.mark.parametrize("kind", ["requirements.txt", "pyproject.toml"])
def test_a_password_in_the_address_of_a_wheel_stays_out_of_the_lock_and_the_log(site, kind):
    site.env = {}

    def files(version):
        line = f"tool @ {site.login_url}/tool/tool-{version}-py3-none-any.whl"
        return {kind: line if kind == "requirements.txt" else PROJECT.replace("tool<2", line)}

    assert printed(site.ship(files(1))) == "1"
    with pytest.raises(BuildFailed) as failure:
        site.ship(files(3))
    assert "tool-3" in failure.value.log
    assert PASSWORD not in failure.value.log


def _requiring(site, line):
    """Return projects that need a package through a wheel, or through their own build tool."""
    package_index.add_module(site.index, "outer", "1", requires=[line])
    wheel = str(site.index / "outer/outer-1-py3-none-any.whl")
    backend = (
        "import shutil\n"
        "def build_editable(directory, *_, **__):\n"
        f"    return shutil.copy({wheel!r}, directory).split('/')[-1]\n"
    )
    system = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
    return {
        "wheel": {"requirements.txt": f"outer @ {site.login_url}/outer/outer-1-py3-none-any.whl"},
        "build": {"setup.py": "", "pyproject.toml": system, "backend.py": backend},
    }


@pytest.mark.parametrize("kind", ["wheel", "build"])
def test_a_password_in_the_metadata_of_a_package_stays_out_of_the_lock(site, kind):
    site.env = {}
    other = site.login_url.replace("deploy:", "%64eploy:")  # no file of the project has this text
    files = _requiring(site, f"tool @ {other}/tool/tool-1-py3-none-any.whl")[kind]
    assert printed(site.ship(files)) == "1"


@pytest.mark.parametrize("kind", ["pyproject.toml", "uv.lock"])
def test_a_package_comes_from_the_index_that_the_project_names_for_it(site, kind):
    site.env = {"UV_INDEX_OWN_USERNAME": "deploy", "UV_INDEX_OWN_PASSWORD": PASSWORD}
    project = (
        f'{PROJECT}[[tool.uv.index]]\nname = "own"\nurl = "{site.url}"\nexplicit = true\n'
        '[tool.uv.sources]\ntool = {index = "own"}\n'
    )
    assert printed(site.ship(site.files(kind, project))) == "1"


@pytest.mark.parametrize(
    "text", ["--no-index\n--find-links wheels\ntool<2", "wheels/tool-1-py3-none-any.whl"]
)
def test_a_rebuilt_vendored_wheel_is_installed_again(site, text):
    for word in ("old", "new"):
        package_index.add_module(site.index, "tool", "1", source=f"print({word!r})")
        shutil.copytree(site.index / "tool", site.project / "wheels", dirs_exist_ok=True)
        assert printed(site.ship({"requirements.txt": text})) == f"{word}\n1"


@pytest.mark.parametrize("kind", ["pyproject.toml", "uv.lock", "pylock.toml", "-e .", "."])
def test_each_release_of_a_package_imports_its_own_code(site, kind):
    files = {"pyproject.toml": PACKAGE, "requirements.txt": kind}
    if not kind.endswith("."):
        files = site.files(kind, PACKAGE)
    both = [site.ship({**files, "src/shop/__init__.py": f"print({each})"}) for each in "12"]
    assert [printed(each, "python", "-c", "import shop, tool") for each in both] == ["1", "2"]


def test_versions_stay_until_an_upgrade_and_new_code_needs_no_index(site):
    site.ship({"requirements.txt": "tool"})
    package_index.add_module(site.index, "tool", "3")
    (site.index / "requests").unlink()
    assert printed(site.ship({"shop.py": ""})) == "2"
    assert not (site.index / "requests").exists()
    assert printed(site.ship({"requirements.txt": "tool>=1"})) == "2"
    assert printed(site.ship({}, upgrade=True)) == "3"


def test_a_range_gets_the_python_of_the_branch_and_a_missing_one_is_named(site):
    bundle = site.ship({"pyproject.toml": f'{PROJECT}requires-python = ">=3.8"'})
    assert printed(bundle, "python", "-V").startswith(f"Python {OWN_PYTHON}.")
    with pytest.raises(BuildFailed, match=r"Python 3\.99"):
        site.ship({".python-version": "3.99"})
