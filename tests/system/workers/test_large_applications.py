"""Airflow and Nautobot do their own work under Cyme, as the manual's recipes describe it.

Each has an environment of its own, which the first run installs. Both use loopback alone, except
that Airflow's log server listens on all addresses.
"""

import os
import signal
import socket
import sqlite3
import subprocess
import sys
from contextlib import closing, contextmanager
from urllib.parse import urlsplit

import pytest

from cyme import Client
from tests.cli.dev.projects import write
from tests.system.branches import free_port, lives
from tests.system.environments import environment
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.redis, pytest.mark.timeout(2400)]

WAIT_S = 300

AIRFLOW = ("apache-airflow==3.3.*", "apache-airflow-providers-celery", "celery[redis]==5.6.3")
AIRFLOW_SETTINGS = """
[core]
executor = CeleryExecutor
load_examples = False
dags_are_paused_at_creation = False
execution_api_server_url = http://127.0.0.1:{api}/execution/
[api]
host = 127.0.0.1
port = {api}
secret_key = {key}
[api_auth]
jwt_secret = {key}
[workers]
execution_api_timeout = 120
[logging]
worker_log_server_port = {logs}
[celery]
broker_url = {url}
result_backend = {url}
worker_concurrency = 2
"""
DAG = """
from airflow.sdk import dag, task

@dag(schedule=None)
def hello():
    @task
    def good(): pass
    @task
    def bad(): raise ValueError
    good(), bad()

hello()
"""

NAUTOBOT_SETTINGS = """
from nautobot.core.settings import *

SECRET_KEY, ALLOWED_HOSTS = "x" * 50, ["127.0.0.1"]
INSTALLATION_METRICS_ENABLED, RELEASE_CHECK_URL = False, None
DATABASES = {{"default": {database!r}}}
CACHES = {{"default": {{"BACKEND": "django_redis.cache.RedisCache", "LOCATION": {url!r}}}}}
CELERY_BROKER_URL = {url!r}

class Nothing(dict):  # the tables are made from the models, because the migrations take minutes
    def __contains__(self, name): return True
    def __getitem__(self, name): return None

MIGRATION_MODULES = Nothing()
"""
RUN_JOB = f"""
import time
from django.contrib.auth import get_user_model
from nautobot.extras.models import Job, JobResult

user, _ = get_user_model().objects.get_or_create(username="ann", is_superuser=True)
Job.objects.filter(job_class_name="LogsCleanup").update(enabled=True)
arguments = dict(cleanup_types=["extras.ObjectChange"], max_age=90)
result = JobResult.enqueue_job(Job.objects.get(job_class_name="LogsCleanup"), user, **arguments)
deadline = time.monotonic() + {WAIT_S}
while result.status not in ("SUCCESS", "FAILURE") and time.monotonic() < deadline:
    time.sleep(0.5)
    result.refresh_from_db()
print(result.status, "with" if result.job_log_entries.exists() else "without", "log entries")
"""


class Product:
    """An installed application with its directory, and the app that runs its worker ``w1``."""

    def __init__(self, command, packages, home, variable):
        self.command, self.home, self.name = command, home, command.split()[0]
        self.python = environment(self.name, sys.executable, packages)
        self.env = {variable: str(home)}

    def _options(self, words):
        path = f"{self.python.parent}{os.pathsep}{os.environ['PATH']}"
        env = {**os.environ, **self.env, "PATH": path}
        return {"args": [self.python.with_name(self.name), *words], "cwd": self.home, "env": env}

    def run(self, *words):
        done = subprocess.run(
            **self._options(words), capture_output=True, text=True, timeout=2 * WAIT_S, check=False
        )
        assert done.returncode == 0, done.stderr[-3000:]
        return done.stdout

    @contextmanager
    def serving(self, word):
        with (self.home / f"{word}.log").open("w") as log:
            options = self._options([word])
            process = subprocess.Popen(**options, stdout=log, stderr=log, start_new_session=True)
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def start(self, start_branch):
        self.branch = branch = start_branch("--start-timeout", str(WAIT_S), timer_factor=1)
        code = {"worker_command": self.command, "workdir": str(self.home), "env": self.env}
        client = Client(branch.url, token=branch.admin_token)
        self.app = client.add("big", **code, python=str(self.python))
        self.app.instances.add("w1")
        branch.running("big", "w1", WAIT_S)

    def deploy(self):
        old = self.branch.running("big", "w1", WAIT_S)["pids"][0]
        self.branch.put("/big/", preload=True)
        assert self.app.releases.add(watch=1, start_timeout=WAIT_S).wait(2 * WAIT_S).state == "done"
        eventually(lambda: not lives(old), WAIT_S)

    def successes(self, name):
        return len(self.branch.get(f"/cluster/tasks/?name={name}&state=SUCCESS"))

    @property
    def restart_order(self):
        return self.branch.member("/big/application/", "restart_order")


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def test_airflow_runs_its_tasks_and_keeps_its_log_server(start_branch, room, redis_url):
    ports = {"api": free_port(), "logs": free_port()}
    settings = AIRFLOW_SETTINGS.format(url=redis_url, key="k" * 64, **ports)
    home = write(room / "airflow", {"airflow.cfg": settings, "dags/hello.py": DAG})
    airflow = Product("airflow celery worker", AIRFLOW, home, "AIRFLOW_HOME")
    airflow.run("db", "migrate")
    airflow.run("dags", "reserialize")

    def states():
        with closing(sqlite3.connect(home / "airflow.db", timeout=WAIT_S)) as database:
            return sorted(
                str(row[0]) for row in database.execute("SELECT state FROM task_instance")
            )

    def run_dag(runs):
        airflow.run("dags", "trigger", "hello")
        eventually(lambda: sum(map(states().count, ("failed", "success"))) == 2 * runs, WAIT_S)
        assert states() == ["failed"] * runs + ["success"] * runs
        eventually(lambda: airflow.successes("execute_workload") == 2 * runs, WAIT_S)
        eventually(lambda: listens(ports["logs"]), WAIT_S)

    with airflow.serving("api-server"), airflow.serving("scheduler"):
        airflow.start(start_branch)
        assert airflow.restart_order == "stop-first"
        eventually(lambda: listens(ports["api"]), WAIT_S)
        run_dag(1)
        airflow.deploy()
        run_dag(2)


@pytest.mark.postgres
def test_nautobot_runs_its_jobs_and_keeps_their_logs(start_branch, room, redis_url, postgres_url):
    url = urlsplit(postgres_url)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": url.path[1:]}
    database |= {"USER": url.username, "PASSWORD": url.password, "HOST": url.hostname}
    settings = NAUTOBOT_SETTINGS.format(url=redis_url, database={**database, "PORT": url.port})
    home = write(room / "nautobot", {"nautobot_config.py": settings})
    nautobot = Product("nautobot-server celery worker", ["nautobot==3.3.*"], home, "NAUTOBOT_ROOT")
    nautobot.run("migrate", "--run-syncdb")

    def run_job(runs):
        assert "SUCCESS with log entries" in nautobot.run("shell", "-c", RUN_JOB)
        eventually(lambda: nautobot.successes("nautobot.extras.jobs.run_job") == runs, WAIT_S)

    nautobot.start(start_branch)
    assert nautobot.restart_order == "start-first"
    run_job(1)
    nautobot.deploy()
    run_job(2)
