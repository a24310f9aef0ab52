"""Each interpreter of this machine runs an application, and each newer one runs a branch."""

import json
import shutil
import subprocess
import sys

import pytest

from cyme.interpreter.programs import COMMAND
from tests.house.checkout import ROOT
from tests.system.clusters import together
from tests.system.environments import (
    DEPENDENCIES,
    OLDEST_CELERY,
    conda_environment,
    environment,
    interpreters,
)
from tests.waiting import eventually

pytestmark = [
    pytest.mark.soak,
    pytest.mark.slow,
    pytest.mark.timeout(600),
]  # where an environment is made first

CELERY = ("celery[redis]",)
CONDA = next(filter(None, map(shutil.which, ("micromamba", "mamba", "conda"))), None)

SHOP = """
import os, shutil, sys
from celery import Celery

if sys.version_info < (3, 14):  # later versions evaluate annotations only on request
    ONLY_FOR_THE_TYPE_CHECKER = int

app = Celery("shop")
app.config_from_object({"CELERY_TASK_TIME_LIMIT": 60}, namespace="CELERY")
app.conf.task_default_queue = os.environ["SHOP"]
app.conf.beat_schedule = {"nightly": {"task": "where", "schedule": 3600}}

@app.task(name="where")
def where():
    return [sys.prefix, shutil.which("python"), app.conf.task_time_limit]

@app.task(name="once")
def fail_once(amount: ONLY_FOR_THE_TYPE_CHECKER = None):
    if not os.path.exists("failed"):
        open("failed", "w").close()
        raise ValueError("the first time")
"""

#: Imports the code of a worker, also the modules that it imports late.
IMPORT_ALL = """
import importlib, pkgutil, runpy, sys
runpy.run_path(sys.argv[1])
import cyme.tasks
for each in pkgutil.walk_packages(cyme.inside.worker.__path__, "cyme.inside.worker."):
    importlib.import_module(each.name)
"""


def dotted(version):
    return ".".join(map(str, version))


@pytest.fixture(scope="module")
def branch():
    with together(branch1=()) as (branch,):
        yield branch


def post(branch, path, **body):
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {branch.admin_token}"}
    reply = branch.ask("POST", path, body=json.dumps(body).encode(), headers=headers)
    assert reply.status in {200, 202}, reply
    return reply.json


def run_application(branch, python, project, redis_url):
    """Use every part of Cyme that runs in the application's interpreter once."""
    app = f"shop-{project.name[-12:]}"
    (project / "shop.py").write_text(SHOP)
    subprocess.run([python, "-c", IMPORT_ALL, COMMAND], cwd=project, check=True)
    parameters = {"celery_app": "shop", "python": str(python), "workdir": str(project)}
    parameters["extra_config"] = "task_time_limit=90"
    branch.put(f"/{app}/", **parameters, env={"SHOP": app}, result_backend=redis_url)
    said = branch.get(f"/{app}/application/")
    assert (said["error"], said["tasks"]) == ("", ["once", "where"])
    assert "is missing" not in json.dumps(said), "every supported Celery has all additions"
    branch.put(f"/{app}/instances/{app}/")
    branch.running(app, app)

    def outcome(uuid):
        return branch.get(f"/{app}/query/{uuid}/wait/?timeout=30")

    sent = post(branch, f"/{app}/tasks/", name="where")["uuid"]
    assert outcome(sent)["result"] == [str(python.parents[1]), str(python), 90]
    failed = post(branch, f"/{app}/tasks/", name="once")["uuid"]
    assert outcome(failed)["state"] == "FAILURE"
    eventually(lambda: branch.post(f"/cluster/tasks/{failed}/retry/").status == 202, 20)
    eventually(lambda: outcome(failed)["state"] == "SUCCESS", 20)
    queued = branch.ask("GET", f"/{app}/queue/dq.{app}/{branch.url}/ping/").member("uuid")
    assert outcome(queued)["state"] == "SUCCESS"
    taken = post(branch, f"/{app}/schedules/take-over/", dry_run=True)
    assert "nightly" in [each["name"] for each in taken]
    branch.put(f"/{app}/instances/{app}/", is_enabled=False)


@pytest.mark.redis
@pytest.mark.parametrize("version", interpreters(), ids=dotted)
def test_an_application_runs_on(version, branch, tmp_path_factory, redis_url):
    packages = OLDEST_CELERY if version == min(interpreters()) < (3, 11) else CELERY
    python = environment(f"application-{dotted(version)}", interpreters()[version], packages)
    run_application(branch, python, tmp_path_factory.mktemp("python"), redis_url)


@pytest.mark.redis
@pytest.mark.skipif(CONDA is None, reason="this machine has neither conda nor mamba")
def test_an_application_runs_in_an_environment_of_conda(branch, tmp_path_factory, redis_url):
    python = conda_environment(CONDA, CELERY)
    run_application(branch, python, tmp_path_factory.mktemp("conda"), redis_url)


@pytest.mark.parametrize(
    "version",
    [each for each in interpreters() if (3, 11) <= each != sys.version_info[:2]],
    ids=dotted,
)
def test_a_branch_runs_on(version, start_branch, monkeypatch):
    python = environment(f"branch-{dotted(version)}", interpreters()[version], DEPENDENCIES)
    run_branch(python, start_branch, monkeypatch)


@pytest.mark.redis
@pytest.mark.skipif(CONDA is None, reason="this machine has neither conda nor mamba")
def test_a_branch_and_an_application_run_on_a_portable_build(
    start_branch, monkeypatch, tmp_path_factory, redis_url
):
    """conda-forge builds Python without memfd_create, pidfd_open and posix_spawn's setsid."""
    python = conda_environment(CONDA, DEPENDENCIES, "3.14")
    run_branch(python, start_branch, monkeypatch)
    branch = start_branch(python=str(python))
    monkeypatch.delenv("PYTHONPATH")
    run_application(branch, python, tmp_path_factory.mktemp("portable"), redis_url)


def run_branch(python, start_branch, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    branch = start_branch(python=str(python))
    branch.put("/foo/instances/w1/")
    branch.running("foo", "w1")
    queued = branch.ask("GET", f"/foo/queue/dq.w1/{branch.url}/ping/").member("uuid")
    assert branch.member(f"/foo/query/{queued}/wait/?timeout=20", "state") == "SUCCESS"
    assert branch.stop() == 0
    assert "Traceback" not in branch.log.read_text()
