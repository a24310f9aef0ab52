"""The question about workers that are forked from a loaded application."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from importlib.util import find_spec
from typing import Any

import psutil
from celery import Celery

from benchmarks.run import DIRECTORY_VARIABLE, BenchmarkFailed, Run

WORKERS = 20

#: The module that Celery's guide for Django adds to a project.
_CELERY = """
import os
from celery import Celery

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
app = Celery("shop")
app.config_from_object("django.conf:settings", namespace="CELERY")
app.autodiscover_tasks()
"""


def preload(run: Run) -> None:
    """How soon do 20 workers of a Django project answer, beside one 'celery multi start'?

    Prefork with one process each. Cyme loads a new application twice: first to read its settings,
    then in the fork server. Its time includes both loads, and the time with known settings only the
    second. Its memory (PSS) includes the fork server and the branch.
    """
    if find_spec("django") is None:
        raise BenchmarkFailed("Django is not installed: pip install -e .[benchmarks]")
    (project := run.directory / "project").mkdir()
    run.start("-m", "django", "startproject", "shop", project).wait()
    (project / "shop" / "celery.py").write_text(_CELERY)
    run.start(project / "manage.py", "check").wait()  # compiles the modules for both sides
    (branch,) = run.branches("one")
    control = Celery(broker=run.broker, set_as_current=False).control

    def all_answer() -> bool:
        return len(control.ping(timeout=0.25, limit=WORKERS)) == WORKERS

    def by_cyme(name: str) -> None:
        # A new variable makes the branch load the application again in each round.
        code: dict[str, Any] = {"celery_app": "shop", "workdir": str(project)}
        app = branch.client.add(name, run.broker, preload=True, env={"ROUND": name}, **code)
        read_s = run.wait_until(app.application, "the branch has read the settings")
        with ThreadPoolExecutor(WORKERS) as pool:
            made = pool.map(app.instances.add, [f"{name}-{each}" for each in range(WORKERS)])
            started_s = run.wait_until(all_answer, "all answer")
        run.add("Cyme, s", read_s + started_s)
        run.add("Cyme with known settings, s", started_s)
        run.add("Cyme, MiB", _mib(branch.process, *_processes_of(run)))
        run.add("the branch alone, MiB", _mib(branch.process))
        for instance in made:
            instance.delete()

    def by_multi(name: str) -> None:
        nodes = [f"{each}@{name}" for each in range(WORKERS)]
        files = (f"--pidfile={project}/%n.pid", f"--logfile={project}/%n%I.log")
        command = ("-m", "celery", "multi", "start", *nodes, "-A", "shop", f"--workdir={project}")
        run.start(*command, *files, "--concurrency=1", "--loglevel=INFO")
        run.add("celery multi, s", run.wait_until(all_answer, "all answer"))
        run.add("celery multi, MiB", _mib(*_processes_of(run)))
        control.shutdown()

    sides = [by_cyme, by_multi]
    for number in range(run.either(3, 1)):
        for side in sides:
            side(f"round{number}")
            run.wait_until(lambda: not _processes_of(run), "all workers end", 1.0)
        sides.reverse()
    run.compare("Cyme, s", "celery multi, s")
    run.compare("Cyme with known settings, s", "celery multi, s")
    run.compare("Cyme, MiB", "celery multi, MiB")


def _processes_of(run: Run) -> list[psutil.Process]:
    """Return the processes that run the project: workers, their pools and a fork server."""
    return [
        each
        for each in psutil.process_iter(["environ", "cwd"])
        if (each.info["environ"] or {}).get(DIRECTORY_VARIABLE) == str(run.directory)
        and each.info["cwd"] == str(run.directory / "project")
    ]


def _mib(*processes: psutil.Process) -> float:
    total = 0
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            total += process.memory_full_info().pss
    return total / 1024**2
