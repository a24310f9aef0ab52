"""A laptop with a Django project, a private index, and machines that have neither."""

import json
import subprocess
import sys
from contextlib import contextmanager

from tests import package_index
from tests.system.computers import office, token_after
from tests.waiting import eventually

FILES = {
    "manage.py": """\
import os
from django.core.management import execute_from_command_line
os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
execute_from_command_line()
""",
    "shop/__init__.py": "",
    "shop/settings.py": """\
import os
SECRET_KEY = os.environ["SECRET_KEY"]
INSTALLED_APPS = ["django.contrib.contenttypes"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["OUT"] + "/db"}}
""",
    "shop/celery.py": """\
import os, subprocess
import celery
from shop.release import RELEASE

app = celery.Celery("shop", backend=os.environ["RESULTS"], task_acks_late=True)
app.conf.beat_schedule = {"tick": {"task": "note", "schedule": 2, "args": ["tick"]}}

@app.task(name="note")
def note(what):
    late = open("release.txt").read()
    with open(os.environ["OUT"] + "/notes", "a") as file:
        file.write(f"{what} {RELEASE} {late}\\n")

@app.task(name="versions")
def versions():
    return f"release {RELEASE} with tax {subprocess.getoutput('tax')}"
""",
    "prepare.py": """\
import os, sys, time
with open(os.environ["OUT"] + "/prepared", "a") as file:
    file.write(open("release.txt").read() + "\\n")
print("preparing with", os.environ["SECRET_KEY"])
time.sleep(float(sys.argv[1]))
""",
    "requirements.txt": "celery\nredis\npackaging\ndjango\ntax\n",
}
SECRET = "hush-of-django"
#: A short trial, and time for a start on a busy machine.
PACE = ("--watch=1", "--start-timeout=200")


class Company:
    def __init__(self, place):
        self.office, self.machines = place, {}
        self.index, self.out = place.room / "packages", place.room / "out"
        self.laptop, self.index_host = place.computer("laptop"), place.computer("mirror")
        self.project = self.laptop.home / "shop"
        self.default_broker = place.broker
        self._printed = ""

    def write_project(self):
        self.out.mkdir()
        (self.project / "shop").mkdir(parents=True)
        for name, text in FILES.items():
            (self.project / name).write_text(text)
        url = f"http://{package_index.LOGIN}@{self.index_host.host.address}:8080"
        (self.project / ".env").write_text(
            f"SECRET_KEY={SECRET}\nOUT={self.out}\nUV_DEFAULT_INDEX={url}\n"
            f"RESULTS={self.office.broker}\n"
            "UV_COMPILE_BYTECODE=0\nUV_HTTP_RETRIES=0\nUV_HTTP_TIMEOUT=90\n"
        )
        self.edit(1)

    def edit(self, release):
        (self.project / "shop/release.py").write_text(f"RELEASE = {release}\n")
        (self.project / "release.txt").write_text(str(release))

    def add_machine(self, name, *options, computer=None):
        machine = self.machines[name] = computer or self.office.computer(name)
        if self._printed:
            token = self.laptop.invitation("--machine")
            machine.output("cyme-branch", "join", token, "-i", name, *options)
        else:
            init = ("cyme-branch", "init", "-i", name, *options)
            self._printed = machine.output(*init, CYME_BROKER=self.default_broker)
            self.laptop.output("cyme", "login", token_after("cyme login", self._printed))
        return machine

    def begin(self, *command):
        return subprocess.Popen(
            self.laptop.host.command(*map(str, command)),
            cwd=self.project,
            env=self.laptop.environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, *command, code=0):
        """Type a command in the project, and return all that it prints."""
        process = self.begin(*command)
        printed, _ = process.communicate(timeout=400)
        print(printed)  # noqa: T201 - pytest shows it after a failure
        assert process.returncode == code
        return printed

    def deploy(self, *options, code=0):
        return self.run("cyme", "deploy", "shop", "--from", ".", *PACE, *options, code=code)

    def versions(self):
        return self.run("cyme", "send", "shop", "versions", "--wait")

    def releases(self):
        printed = self.laptop.output("cyme", "get", "releases", "-a", "shop", "-o", "json")
        return json.loads(printed)["items"]

    def lines(self, name):
        return (self.out / name).read_text().splitlines() if (self.out / name).exists() else []


@contextmanager
def company(room):
    with office(room) as place:
        made = Company(place)
        package_index.add_installed(made.index, "celery", "redis", "packaging", "django")
        package_index.add_module(made.index, "tax", "1.0")
        made.write_project()
        host = made.index_host.host
        serve = (sys.executable, "-P", package_index.__file__, made.index, host.address, "8080")
        with subprocess.Popen(host.command(*serve)) as index:
            try:
                eventually(lambda: "8080" in made.index_host.output("ss", "-ltn"), 60)
                yield made
            finally:
                index.kill()
