"""An application on any broker, with two branches and the ``cyme`` command."""

import os
import shlex
import subprocess
import sys
from collections import Counter
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from tests.system.clusters import together
from tests.system.command import Cyme
from tests.waiting import eventually

SHOP = """
import os, time
from celery import Celery

app = Celery("shop")
app.conf.update({settings})

def note(word):
    with open({ledger!r}, "a") as ledger:
        print(word, file=ledger)

@app.task(name="mail")
def mail(word, seconds=0):
    time.sleep(seconds)
    note(word)

@app.task(name="block")
def block(word, seconds):
    import ctypes
    note(word)
    ctypes.CDLL(None).sleep(seconds)  # no other greenlet runs meanwhile
    note(word + "-done")

@app.task(name="weigh")
def weigh(word):
    os.stat({ledger!r} + ".mended")
    note(word)

@app.task(name="selftest")
def selftest():
    assert {is_good}
"""


class Shop:
    """The app ``shop``. ``settings`` is Python for ``app.conf.update``."""

    def __init__(self, branches, settings, env):
        self.branches, self.branch = branches, branches[0]
        self.room = self.branch.directory.parent
        self.settings, self.env = settings, {"C_FORCE_ROOT": "1", **env}
        self.interpreter = None  # the branch's own
        self.ledger = self.room / "ledger"
        self.ledger.touch()
        self.code = self.release("v1")

    def release(self, name, *, is_good=True):
        (self.room / name).mkdir()
        code = SHOP.format(settings=self.settings, ledger=str(self.ledger), is_good=is_good)
        (self.room / name / "shop.py").write_text(code)
        return self.room / name

    def create(self, code=0):
        env = " ".join(f"env.{name}={value}" for name, value in self.env.items())
        python = f"python={self.interpreter}" if self.interpreter else ""
        line = f"create app shop celery_app=shop workdir={self.code} {env} {python}"
        return self.cyme(line, code)

    def start(self, name, branch=0, **parameters):
        self.branch.put(f"/shop/instances/{name}/", branch=self.branches[branch].name, **parameters)
        self.branch.running("shop", name, 120)

    def cyme(self, line, code=0):
        """Run the command, and return what it prints."""
        env = {"CYME_URL": self.branch.url, "CYME_TOKEN": self.branch.admin_token}
        with patch.dict(os.environ, env):
            ran = Cyme()(*shlex.split(line), code=None)
        assert code in {None, ran.code}, (line, ran, self.branch.log.read_text()[-3000:])
        return " ".join((ran.out + ran.err).split())

    def python(self, code, **variables):
        """Run code beside the application, as its web server would, and return what it prints."""
        command = [self.interpreter or sys.executable, "-c", f"from shop import *\n{code}"]
        env = {**os.environ, **self.env, **variables}
        return subprocess.check_output(command, cwd=self.code, env=env, text=True).strip()

    def runs(self):
        return Counter(self.ledger.read_text().split())

    def ran(self, word, timeout_s=60):
        eventually(lambda: self.runs()[word], timeout_s)

    def reaches(self, uuid, state, *, is_everywhere=False):
        path = f"/cluster/tasks/{uuid}/"
        for branch in self.branches if is_everywhere else [self.branch]:
            try:
                eventually(lambda b=branch: b.ask("GET", path).json.get("state") == state, 60)
            except AssertionError:
                pytest.fail(f"{branch.name} does not show {state}: {branch.ask('GET', path).json}")

    def depth(self, queue):
        return self.branch.ask("GET", f"/shop/queues/{queue}/stats/").json.get("depth")


@contextmanager
def shop_with(settings, env=None, **options):
    with together(branch1=(), branch2=(), **options) as branches:
        yield Shop(branches, settings, env or {})
