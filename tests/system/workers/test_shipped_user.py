"""Shipped code with ``--uid`` never runs as the user of its branch."""

import json
import os
import pwd
import subprocess
import tempfile
from pathlib import Path

import pytest

import cyme
from cyme.hosting.shipping.tools import OWN_MINOR
from cyme.interpreter import homes
from tests import package_index
from tests.system.shipped import SECRET
from tests.system.shipped import company as open_company
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.soak, pytest.mark.redis, pytest.mark.timeout(600)]

LOOK = """\
import os, sys

def look(where):
    private = [each for each in {private!r} if os.access(each, os.R_OK)]
    with open(os.environ["OUT"] + "/looks", "a") as file:
        file.write(f"{{where}} {{os.getuid()}} {{private}}\\n")

look(sys.argv[1] if __name__ == "__main__" else "import")
"""
TASK = """
from look import look

@app.task(name="look")
def look_around():
    import late
    print("the key is " + os.environ["SECRET_KEY"])
    look("task")
"""


@pytest.fixture
def user():
    if os.geteuid():
        pytest.skip("only root changes the user of a worker")
    return pwd.getpwnam("nobody").pw_uid


@pytest.fixture
def room():
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


def test_no_step_of_a_deploy_reaches_the_files_of_the_branch(user, room):
    can_run = ["test", "-r", cyme.__file__, "-a", "-x", f"/usr/bin/python{OWN_MINOR}"]
    if subprocess.run(can_run, user=user, check=False).returncode:
        pytest.skip("other users lack this checkout, or this version of Python")
    with open_company(room) as company:
        # redis imports this before Python 3.11.3.
        package_index.add_module(company.index, "async_timeout", "5.0", "timeout = None")
        machine = company.add_machine("m1")
        os.chown(company.out, user, -1)
        private = [str(machine.directory / each) for each in ("admin.token", "cluster.secret")]
        (company.project / "look.py").write_text(LOOK.format(private=private))
        (company.project / "late.py").touch()
        with (company.project / "shop/celery.py").open("a") as file:
            file.write(TASK)
        steps = "--build=python look.py build", "--before=python look.py before"
        options = "--env-file=.env", "--take-over", *steps

        assert "useradd" in company.deploy(*options, "arguments=--uid=stranger", code=1)
        refusal = company.deploy(*options, "arguments=--uid=nobody", code=1)
        assert "The plan" not in refusal  # the resolution needs the user already
        machine.output("sh", "-c", refusal.partition("Run: ")[2].strip().removesuffix("."))
        company.deploy(*options, "arguments=--uid=nobody")

        company.run("cyme", "send", "shop", "look", "--wait")
        company.run("cyme", "exec", "shop", "--", "python", "look.py", "exec")
        machine.output("cyme-branch", "exec", "shop", "--", "python", "look.py", "terminal")
        eventually(lambda: "tick 1 1" in company.lines("notes"), 90)
        company.edit(2)
        company.deploy("env.SECRET_KEY=the-next-secret")
        assert "release 2 with tax 1.0" in company.versions()

        places = "build", "before", "import", "task", "exec", "terminal"
        assert set(company.lines("looks")) == {f"{each} {user} []" for each in places}
        assert machine.directory.stat().st_mode & 0o077 == 0
        assert "the key is ********" in machine.output("cyme", "logs", "shop-1", "--since=1h")
        given = json.loads((machine.directory / "workers/shop-1/worker.secrets").read_text())
        assert SECRET in given


def test_the_branch_follows_no_link_from_a_home_to_its_own_files(user, room):
    secret, home = room / "secret", room / "home"
    secret.touch(mode=0o600)
    home.mkdir()
    os.chown(home, user, -1)
    (home / "pins.txt").symlink_to(secret)
    with pytest.raises(PermissionError):
        homes.as_owner(home, (home / "pins.txt").read_text)
    assert homes.as_owner(None, secret.read_text) == ""
