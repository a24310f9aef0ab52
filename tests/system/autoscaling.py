"""A group of machines that a cloud replaces: each has a new address, and the same start script."""

import json
import shutil
import subprocess
import sys
import time
from collections import defaultdict

from tests.house.checkout import ROOT
from tests.system.computers import token_after
from tests.system.shipped import SECRET
from tests.waiting import eventually

NAME = "cyme.test"
#: The apps, each with its number of instances and its parameters.
APPS = {
    "shop": (3, ("max_concurrency=3",)),
    "mail": (1, ("pool=threads", "max_concurrency=8")),
}


class Group:
    def __init__(self, company):
        self.company, self.laptop = company, company.laptop
        self.machines = {}  # those that run, the oldest first
        self._token, self._senders = "", []
        shutil.rmtree(company.project / "shop")
        (company.project / "manage.py").unlink()
        (company.project / "requirements.txt").write_text("celery\nredis\npackaging\n")
        shutil.copy(ROOT / "tests/apps/year_app.py", company.project)

    def begin(self):
        broker = self.company.office.broker
        printed = self.boot("init", "--cluster-address", NAME, CYME_BROKER=broker)
        self.laptop.output("cyme", "login", token_after("cyme login", printed))
        self.renew_token()
        self.fill()
        for app, (count, parameters) in APPS.items():
            variables = (f"env.{name}={value}" for name, value in self._variables(app).items())
            first = "celery_app=year_app", "--env-file=.env", "--take-over"
            self.deploy(app, *first, *parameters, *variables)
            self.company.run("cyme", "scale", app, count, "--wait")

    def deploy(self, app, *options):
        (self.company.project / "release.txt").write_text(str(time.time()))
        self.company.run("cyme", "deploy", app, "--from", ".", "--watch=5", *options)

    def renew_token(self):
        name = f"group-{len(self.company.office.computers)}"
        self._token = self.laptop.invitation("--machine", name, "--expires", "90d")

    # --- machines -------------------------------------------------------------------------------

    def boot(self, *command, **variables):
        name = f"m{len(self.company.office.computers) - 1}"
        machine = self.company.office.computer(name)
        printed = machine.output("cyme-branch", *command, "--id", name, **variables)
        self.machines[name] = machine
        self._update_name()
        return printed

    def fill(self):
        while len(self.machines) < 3:
            self.boot("join", CYME_JOIN_TOKEN=self._token)
        bundles = [each["bundle"] for each in self.laptop.items("apps")]
        places = [each.directory / "bundles" for each in self.machines.values()]
        eventually(
            lambda: all((at / it / ".venv").exists() for at in places for it in bundles), 180
        )

    def remove(self, name, how):
        """Return the moment at which the machine fell silent."""
        machine = self.machines.pop(name)
        if how == "power-off":
            machine.output("cyme-branch", "shutdown", "--instance-dir", machine.directory)
        elif how == "leave":
            machine.output("cyme-branch", "leave", "--yes")
            assert not [path for path, data in machine.files().items() if SECRET.encode() in data]
        gone_at = time.time()
        self.company.office.network.silence(machine.host)
        machine.kill_all()
        self.company.office.network.unplug(machine.host)
        self._update_name()
        return gone_at

    def _update_name(self):
        self.company.office.network.name(NAME, *(each.host for each in self.machines.values()))

    # --- tasks ----------------------------------------------------------------------------------

    def _variables(self, app):
        broker = self.company.office.broker.removesuffix("0") + str(list(APPS).index(app))
        return {"BROKER": broker, "LEDGER": str(self.company.out / app)}

    def start_traffic(self, seed):
        for number, app in enumerate(APPS):
            words = self.company.project / "year_app.py", seed + number, self.company.out / "end"
            command = self.laptop.host.command(sys.executable, *map(str, words))
            env = self.laptop.environment(**self._variables(app), PYTHONPATH=str(ROOT))
            self._senders.append(subprocess.Popen(command, env=env))

    def end_traffic(self):
        (self.company.out / "end").touch()
        assert not any(each.wait(60) for each in self._senders)

    def ledger(self, app, *steps):
        """Return the times at which each name has taken one of some steps."""
        times = defaultdict(list)
        for step, name, at in map(str.split, self.company.lines(app)):
            if step in steps:
                times[name].append(float(at))
        return times

    def history(self, app):
        question = "get", "tasks", "-a", app, "--since=1d", "--limit=10000", "-o", "json"
        return json.loads(self.laptop.output("cyme", *question))
