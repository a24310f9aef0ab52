"""The command and the client on Windows: imitated, and with a real Python under Wine."""

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests import package_index
from tests.cli.dev.projects import write
from tests.house.checkout import ROOT
from tests.system.branches import clean_environment
from tests.system.laptops import WINDOWS

pytestmark = pytest.mark.timeout(600)

PROJECT = {
    "requirements.txt": "celery\nredis\npackaging\n",
    "Procfile": "worker: cd back/end && celery -A shop worker -P solo\n",
    "back/end/greet": "#!/bin/sh\necho Grüße ✓\n",
    "back/end/shop.py": """\
import os, subprocess, celery
app = celery.Celery("shop", backend=os.environ["RESULTS"])

@app.task(name="greet")
def greet():
    return subprocess.check_output("./greet").decode()
""",
}
EVERY_COMMAND = """
import importlib, pkgutil, cyme.cli, cyme.client
UNIX = ("dev.branch", "dev.foreground", "dev.loop", "live.keyboard", "live.screen")
UNIX += ("flower.application",)
for package in (cyme.cli, cyme.client):
    for module in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        if not module.name.endswith(UNIX):
            print(importlib.import_module(module.name).__name__)
"""


@dataclass
class Laptop:
    interpreter: list[str]
    env: dict[str, str]
    directory: Path

    def python(self, *words, stdin="", code=0):
        done = subprocess.run(
            [*self.interpreter, *words],
            env=self.env,
            cwd=self.directory,
            input=stdin,
            capture_output=True,
            encoding="utf-8",
            timeout=300,
            check=False,
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stderr if code else done.stdout

    def cyme(self, *words, **options):
        return self.python("-m", "cyme.cli", *words, **options)

    def log_in(self, branch):
        self.cyme("login", branch.url, "--token-stdin", stdin=f"{branch.admin_token}\r\n")


@pytest.fixture(scope="module")
def wine(tmp_path_factory):
    """Yield the command and the variables of a Python for Windows, in a new Windows."""
    python = os.environ.get("CYME_TEST_WINDOWS_PYTHON")
    if not (shutil.which("wine") and python):
        pytest.skip("needs Wine, and a python.exe in CYME_TEST_WINDOWS_PYTHON")
    home = tmp_path_factory.mktemp("wine")
    env = clean_environment(home) | {"WINEPREFIX": str(home / "prefix"), "WINEDEBUG": "-all"}
    env["WINEDLLOVERRIDES"] = "mscoree,mshtml="  # Wine would offer to download them
    (home / "prefix").mkdir()
    # A server that a command starts would keep that command's pipes open.
    subprocess.run(["wineserver", "--persistent"], env=env, timeout=60, check=True)
    try:
        subprocess.run(["wine", "winecfg", "-v", "win10"], env=env, timeout=300, check=True)
        yield ["wine", python], env | {"PYTHONPATH": f"Z:{ROOT}"}
    finally:
        subprocess.run(["wineserver", "--kill"], env=env, timeout=60, check=False)
        shutil.rmtree(home, ignore_errors=True)


@pytest.fixture(params=["imitated", pytest.param("wine", marks=pytest.mark.soak)])
def laptop(request, room):
    (directory := room / "My Shop").mkdir()
    if request.param == "wine":
        return Laptop(*request.getfixturevalue("wine"), directory)
    return Laptop([sys.executable], clean_environment(room) | WINDOWS, directory)


def test_every_command_loads_and_those_that_run_a_branch_name_wsl(laptop):
    assert "cyme.cli.commands.watch" in laptop.python("-c", EVERY_COMMAND)
    for words in (["dev"], ["watch"], ["--local", "get", "apps"]):
        assert "run it in WSL" in laptop.cyme(*words, code=2)
    assert "run it in WSL" in laptop.python("-m", "cyme.branch", "--version", code=1)


def test_a_login_serves_the_everyday_commands(laptop, start_branch):
    branch = start_branch("--require-token", "--alone")
    laptop.log_in(branch)
    assert "branch1" in laptop.cyme("get", "branches")
    assert "branch1" in laptop.cyme("top")
    assert laptop.cyme("status")
    assert laptop.cyme("why")
    (laptop.directory / ".saved.partial").write_text("of a killed backup")
    laptop.cyme("backup", "saved")
    assert [each.name for each in laptop.directory.iterdir()] == ["saved"]
    client = f"from cyme.client import Client; print(Client({branch.url!r}, token=input()).ping())"
    assert laptop.python("-c", client, stdin=branch.admin_token) == "True\n"


@pytest.mark.soak
@pytest.mark.redis
def test_a_shipped_project_runs_its_script(laptop, start_branch, room, redis_url):
    package_index.add_installed(room / "index", "celery", "redis", "packaging")
    variables = f"UV_DEFAULT_INDEX=file://{room}/index\nUV_COMPILE_BYTECODE=0\n"
    files = {**PROJECT, ".env": f"{variables}RESULTS={redis_url}\n"}
    write(laptop.directory, {name: text.replace("\n", "\r\n") for name, text in files.items()})
    laptop.log_in(start_branch("--require-token", "--alone", "-b", redis_url))
    laptop.cyme("deploy", "shop", "--from", ".", "--env-file=.env", "--watch=1")
    assert '"solo"' in laptop.cyme("export")
    assert "Grüße ✓" in laptop.cyme("send", "shop", "greet", "--wait")
    assert laptop.cyme("exec", "shop", "--", "./greet") == "Grüße ✓\n"
    assert laptop.cyme("why")
