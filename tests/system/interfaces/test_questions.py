"""A dry run, and any command that only looks, changes no broker, backend, database or file."""

import os
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import click
import pytest
import redis

from cyme.cli.catalogue import ENTRIES, SECTIONS
from cyme.cli.exits import Exit
from cyme.cli.root import root
from tests import servers
from tests.system import traces
from tests.system.branches import clean_environment
from tests.system.clusters import together
from tests.system.command import Cyme
from tests.waiting import eventually

#: Each command that has ``--dry-run``, with arguments for which it would act, and what it says.
DRY_RUNS = {
    "apply": ("-f {room}/fleet.toml", "w9"),
    "cancel": ("-a shop --name shop.later", "1 task"),
    "continue": ("{failed}", "1"),
    "deploy": ("shop workdir={room}/idle", "idle"),
    "drain": ("branch1", "w1"),
    "rebalance": ("", "branch2"),
    "retry": ("-a shop --name shop.fail", "1"),
    "rollback": ("shop", "RELEASED"),
    "rotate-secret": ("", "branch2"),
    "take-over": ("idle", "water"),
}

QUESTIONS = (
    *(f"get {kind} -a shop" for kind in ("instances", "queues", "schedules", "tasks", "consumers")),
    *(
        "get apps",
        "get branches",
        "get alerts",
        "get releases -a shop",
        "get failures",
        "get workflows",
        "get unmanaged-workers",
        "get limits",
        "status",
        "events",
        "logs w1 -a shop",
    ),
    *("describe app shop", "describe app idle", "describe instance w1 -a shop"),
    *("describe queue parked -a shop", "describe schedule yearly -a shop"),
    *("describe task {failed}", "describe branch branch1", "stack {failed}"),
    "rank --by change",
    "review",
    *("why celery -a shop", "why parked -a shop", "why {waiting}", "why celery -a idle"),
    *("wait task {failed} -a shop", "wait instance w1 -a shop", "peek parked -a shop"),
    *("diff -f {room}/fleet.toml", "export"),
)

#: A project with Django's tables, a row with a mistake, and a task that takes a lock as it is sent.
SHOP = """
import os
import django, redis
from celery import Celery, Task

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
django.setup()
app = Celery("shop", broker=os.environ["SHOP_BROKER"], backend=os.environ["SHOP_RESULTS"])
app.conf.beat_schedule = {
    "water": {"task": "shop.water", "schedule": 3600},
    "elsewhere": {"task": "shop.later", "schedule": 3600, "options": {"queue": "undeclared"}},
}

class Once(Task):
    def apply_async(self, *args, **options):
        if redis.Redis.from_url(os.environ["SHOP_RESULTS"]).setnx("lock", 1):
            return super().apply_async(*args, **options)

@app.task(name="shop.water", base=Once)
def water(): pass

@app.task(name="shop.later")
def later(): pass

@app.task(name="shop.fail")
def fail(): raise RuntimeError("no")
"""
SETTINGS = """
USE_TZ = True
SECRET_KEY = "s"
INSTALLED_APPS = ["django_celery_beat"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "beat.sqlite"}}
"""
ROWS = """
import shop
from django.core.management import call_command
from django_celery_beat.models import IntervalSchedule, PeriodicTask
call_command("migrate", verbosity=0)
hourly = IntervalSchedule.objects.create(every=1, period="hours")
PeriodicTask.objects.create(name="row", task="shop.water", interval=hourly)
PeriodicTask.objects.create(name="wrong", task="shop.later", interval=hourly, args="['a']")
"""
FLEET = """
[apps.new]
[apps.new.queues.orders]
[apps.new.instances.w9]
queues = ["orders"]
[apps.idle]
celery_app = "shop"
workdir = "{room}/idle"
env = {{ SHOP_BROKER = "{SHOP_BROKER}", SHOP_RESULTS = "{SHOP_RESULTS}", NEW = "1" }}
[apps.idle.schedules.more]
task = "shop.water"
every = 5
"""


@dataclass
class Scene:
    """Two branches; ``shop`` has workers, tasks and a schedule, and ``idle`` has never run."""

    room: Path
    branches: list
    broker: str
    results: str
    tasks: dict

    def snapshot(self):
        of_broker = traces.of_redis if self.broker.startswith("redis") else traces.of_rabbitmq
        return {
            "broker": of_broker(self.broker),
            "result backend": traces.of_redis(self.results),
            **{name: traces.of_files(self.room / name) for name in ("shop", "idle")},
            **{branch.name: traces.of_branch(branch) for branch in self.branches},
        }

    def run(self, line):
        ran = Cyme()(*shlex.split(line.format(room=self.room, **self.tasks)), code=None)
        is_refused = "marks it as redelivered" in ran.err  # 'peek' on RabbitMQ
        assert ran.code != Exit.USAGE or is_refused, ran
        return ran


def make_project(directory, env):
    directory.mkdir()
    (directory / "shop.py").write_text(SHOP)
    (directory / "settings.py").write_text(SETTINGS)
    environment = {**clean_environment(directory), **env}
    subprocess.run([sys.executable, "-B", "-c", ROWS], cwd=directory, env=environment, check=True)


def fill(scene):
    one, cyme = scene.branches[0], Cyme()
    env = {"SHOP_BROKER": scene.broker, "SHOP_RESULTS": scene.results}
    (scene.room / "fleet.toml").write_text(FLEET.format(room=scene.room, **env))
    for name in ("shop", "idle"):
        make_project(scene.room / name, env)
        one.put(f"/{name}/", celery_app="shop", workdir=str(scene.room / name), env=env)
    one.put("/shop/queues/parked/")
    cyme("drain", "branch2", "--yes")
    for name in ("w1", "w2"):
        one.put(f"/shop/instances/{name}/", pool="solo")
    for name in ("w1", "w2"):
        one.running("shop", name)
    cyme("deploy", "shop", "env.RELEASED=1", "--watch", "1", "--at-a-time", "all")
    cyme("undrain", "branch2")
    one.put("/shop/schedules/yearly/", task="shop.water", cron="0 0 29 2 *")
    for name, arguments, state in (
        ("failed", ["shop.fail"], "FAILURE"),
        ("held", ["shop.later", "--countdown", "1500"], "RECEIVED"),
        ("waiting", ["shop.water", "--queue", "parked"], None),
    ):
        task = scene.tasks[name] = cyme("send", "shop", *arguments).out.strip()
        path = f"/cluster/tasks/{task}/"
        eventually(
            lambda path=path, it=state: one.ask("GET", path).json.get("state") == it or not it, 30
        )
    with redis.Redis.from_url(scene.results) as client:
        assert client.delete("lock")


@pytest.fixture(scope="module", params=["redis", "rabbitmq"])
def scene(request):
    broker = servers.redis_database if request.param == "redis" else servers.rabbitmq
    with (
        broker() as url,
        servers.redis_database() as results,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
        with together(branch1=("--broker", url), branch2=("--broker", url)) as branches:
            room = branches[0].directory.parent
            for name in set(os.environ) - set(clean_environment(room)):
                patch.delenv(name)
            patch.setenv("HOME", str(room))
            patch.setenv("CYME_STATE_DIR", str(room / "state"))
            made = Scene(room, branches, url, results, {})
            fill(made)
            yield made


def commands(group, words=()):
    """Yield every command with the words that name it."""
    context = click.Context(group)
    for name in group.list_commands(context) if words else ENTRIES:
        command = group.get_command(context, name)
        yield " ".join((*words, name)), command
        if isinstance(command, click.Group):
            yield from commands(command, (*words, name))


def test_every_dry_run_and_every_command_that_looks_is_tried():
    found = {
        name
        for name, command in commands(root)
        if any("--dry-run" in parameter.opts for parameter in command.params)
    }
    # The dry run of 'adopt' needs a worker that was started by hand, which test_adoptions.py has.
    found.remove("adopt")
    assert found == DRY_RUNS.keys(), "add a line to DRY_RUNS with which the new command would act"
    asked = {line.split()[0] for line in QUESTIONS}
    # 'top' needs a terminal, and asks as 'get'. The others need plain workers (test_watch.py).
    assert SECTIONS["Look"].keys() - asked == {"top", "watch", "flower", "inspect"}


@pytest.mark.soak
@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("command", DRY_RUNS)
def test_a_dry_run_changes_nothing(scene, command):
    arguments, would = DRY_RUNS[command]
    before = scene.snapshot()
    ran = scene.run(f"{command} {arguments} --dry-run")
    assert would in ran.out + ran.err
    assert traces.differences(before, scene.snapshot()) == {}


@pytest.mark.soak
@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_command_that_looks_changes_nothing(scene):
    before = scene.snapshot()
    for line in QUESTIONS:
        scene.run(line)
    assert traces.differences(before, scene.snapshot()) == {}


@pytest.mark.soak
@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_command_that_acts_is_seen_in_each_place(scene):
    """It comes last, as it changes the scene."""
    before = scene.snapshot()
    scene.run("take-over idle")
    scene.run("send idle shop.water")
    changed = {place for place, _ in traces.differences(before, scene.snapshot())}
    assert changed >= {"broker", "result backend", "idle", "branch1"}
