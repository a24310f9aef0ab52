"""A team deploys a project for the first time, and then a second app beside it."""

import shlex
import subprocess
import sys

import pytest

from tests.system.branches import clean_environment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

SHOP = """
import os, celery
from celery.signals import worker_init
app = celery.Celery("shop")
app.conf.beat_schedule = {"nightly": {"task": "report", "schedule": 86400}}

@app.task(name="report")
def report():
    pass

@worker_init.connect
def connect(**_):
    if "BROKEN" in os.environ:
        print("no database", flush=True)
        os._exit(1)
"""


@pytest.mark.long
@pytest.mark.feature("planning")
def test_a_first_deploy_leaves_a_working_app_or_none(start_branch, tmp_path):
    branch, project = start_branch(), tmp_path / "project"
    project.mkdir()
    (project / "shop.py").write_text(SHOP)
    (project / "Procfile").write_text("worker: celery -A shop worker -P threads -c 3\n")
    env = {**clean_environment(tmp_path), "CYME_URL": branch.url, "CYME_TOKEN": branch.admin_token}

    def run(line, code=0):
        command = [sys.executable, "-m", "cyme.cli", *shlex.split(line)]
        done = subprocess.run(
            command, cwd=project, env=env, capture_output=True, text=True, check=False
        )
        print(done.stderr)  # noqa: T201 - pytest shows it after a failure
        assert done.returncode == code
        return done.stderr

    options = f"--from . python={sys.executable} --watch 0 --start-timeout 120"
    assert "| no database" in run(f"deploy shop {options} env.BROKEN=1", code=1)
    assert branch.get("/") == []

    assert "nightly (from beat_schedule)" in run(f"deploy shop {options}")
    assert branch.instance("shop", "shop-1")["pool"] == "threads"

    refusal = run(f"deploy staging {options} --before 'touch {tmp_path}/migrated'", code=5)
    assert not (tmp_path / "migrated").exists()
    (advice,) = (each for each in refusal.splitlines() if each.startswith("  cyme "))
    assert "would stop" not in run(f"{advice.removeprefix('  cyme ')} --dry-run")
    assert branch.get("/") == ["shop"]
