"""Celery's own integration tests end the same way on a worker of Cyme as on a plain one."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tarfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from importlib.metadata import version
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from benchmarks.environments import CACHE
from tests import servers
from tests.parity.brokers import own_broker
from tests.parity.table import rows
from tests.system.branches import clean_environment
from tests.system.clusters import together
from tests.system.environments import environment
from tests.waiting import eventually

SUITE_S = 1500
START_S = 120
NODE = "w1@branch1"

#: The tests mostly wait, so this many workers share them, each with a broker of its own.
SHARDS = 6
#: Some of Celery's tests fail now and then. One counts only if it differs this often in a row.
COMPARISONS = 3

#: The modules whose tests can use a worker in another process.
MODULES = ("beat", "canvas", "group_chains", "inspect", "redis_backend", "tasks", "worker")

#: Tests that fail under Cyme alone, and the rows of ``docs/differences.rst`` that explain why.
INTENDED = {"t/integration/test_inspect.py::test_Inspect::test_active_queues": "queue and task"}


@pytest.fixture(scope="module")
def suite():
    """Return the source distribution of the installed Celery, and an interpreter for its tests."""
    pinned = [f"{name}=={version(name)}" for name in ("celery", "kombu", "redis", "pytest")]
    archive = CACHE / f"celery-{version('celery')}.tar.gz"
    download = ["download", "-qq", "--no-deps", "--no-binary", "celery", "-d", CACHE, pinned[0]]
    packages = [*pinned, "pip", "pydantic", "pytest-timeout"]
    try:
        python = environment("celery-suite", sys.executable, packages)
        if not archive.exists():
            servers.require_package_index()
            subprocess.run([python, "-m", "pip", *download], check=True, timeout=START_S)
    except subprocess.SubprocessError as exc:
        pytest.skip(f"no package index has Celery's source distribution: {exc}")
    return archive, python


@contextmanager
def plain_worker(python, code, env):
    log = code / "worker.log"
    with log.open("wb") as output:
        process = subprocess.Popen(
            [python, "-m", "celery", "-A", "celery_suite_app", "worker", "-n", NODE, "-l", "INFO"],
            cwd=code,
            env={**clean_environment(code), **env},
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        eventually(lambda: " ready." in log.read_text(), START_S)
        yield
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@contextmanager
def worker_of_cyme(python, code, env):
    with together(branch1=()) as (branch,):
        parameters = {"python": str(python), "workdir": str(code), "env": env}
        branch.put("/suite/", celery_app="celery_suite_app", **parameters)
        branch.put("/suite/instances/w1/")
        branch.running("suite", "w1", START_S)
        yield


def outcomes_of_shard(worker, broker, suite, only, shard, place):
    """Run a part of the suite, and return each test's outcome. ``pytest.log`` has the output."""
    archive, python = suite
    with tarfile.open(archive) as files:
        # Without the package itself, so that the installed one is used.
        wanted = [each for each in files if each.name.split("/")[1:2] == ["t"]]
        # Python before 3.11.4, as in Debian 12, has no filters.
        files.extraction_filter = getattr(tarfile, "data_filter", None)
        files.extractall(place, wanted)
    (code,) = place.iterdir()
    for name in ("celery_suite_app.py", "celery_suite_plugin.py"):
        shutil.copy(Path(__file__).with_name(name), code)
    command = [python, "-m", "pytest", "-p", "celery_suite_plugin", "-p", "celery.contrib.pytest"]
    command += ["-o", "python_classes=test_*", "-v", "--tb=short", "--timeout=300"]
    command += ["--durations=20"]
    command += [f"t/integration/test_{name}.py" for name in MODULES]
    with own_broker(broker, place) as (url, backend), (place / "pytest.log").open("wb") as log:
        env = {"TEST_BROKER": url, "TEST_BACKEND": backend, "REDIS_HOST": "127.0.0.1"}
        env["REDIS_PORT"] = str(urlsplit(backend).port)
        with worker(python, code, env):
            env |= {"NODE": NODE, "OUTCOMES": str(place / "outcomes.json"), "PYTEST_ADDOPTS": ""}
            env |= {"ONLY": "\n".join(only), "SHARD": shard}
            subprocess.run(
                command,
                cwd=code,
                env={**clean_environment(code), **env},
                stdout=log,
                stderr=log,
                check=False,
                timeout=SUITE_S,
            )
    return json.loads((place / "outcomes.json").read_text())


def outcomes_on(worker, broker, suite, places, only=()):
    """Return the outcomes of all tests, or only of some, by their ids."""
    shards = min(SHARDS, len(only) or SHARDS)
    run = partial(outcomes_of_shard, worker, broker, suite, only)
    with ThreadPoolExecutor(shards) as pool:
        runs = [
            pool.submit(run, f"{start}:{shards}", places.mktemp(worker.__name__))
            for start in range(shards)
        ]
    outcomes = {test: outcome for each in runs for test, outcome in each.result().items()}
    print(f"{worker.__name__}: {Counter(outcomes.values())}")  # noqa: T201
    return outcomes


def having(outcome, outcomes):
    return {test for test, each in outcomes.items() if each == outcome}


@pytest.mark.soak
@pytest.mark.timeout(2 * SUITE_S)
@pytest.mark.redis
def test_no_test_of_celery_fails_only_under_cyme(suite, tmp_path_factory):
    """It runs on Redis, where Cyme replaces the way in which a worker takes its messages."""
    run = partial(outcomes_on, broker="redis", suite=suite, places=tmp_path_factory)
    outcomes = run(worker_of_cyme)
    assert len(having("passed", outcomes)) > 0.8 * len(outcomes)
    assert having("failed", outcomes) >= INTENDED.keys()

    # Some tests look into the worker's process, and fail with a plain worker too.
    suspects = having("failed", outcomes) - INTENDED.keys()
    for worker, outcome in [(plain_worker, "passed"), (worker_of_cyme, "failed")] * COMPARISONS:
        if suspects:
            suspects = having(outcome, run(worker, only=suspects))
    assert suspects == set()


def test_each_intended_failure_has_a_row_in_the_documentation():
    assert set(INTENDED.values()) <= rows()
