"""The question about the cost of an attached worker and of its probes."""

from __future__ import annotations

import resource
import socket
import sys
import time
from functools import partial
from pathlib import Path

import psutil

from benchmarks.environments import cached_python, create_venv
from benchmarks.run import TIMEOUT_S, BenchmarkFailed, Run

BARS = {
    "added to the start, s": "median <= 0.2",
    "added memory, MiB": "median <= 8",
    "added memory with HTTP, MiB": "median <= 8",
    "the probe, ms beside celery inspect ping, ms": "median <= 0.05",
}

#: The server of the probes, and the worker's threads, have started after this many seconds.
SETTLE_S = 1.0

_SHOP = """
import pathlib
from celery import Celery, signals
app = Celery("shop")
app.conf.task_default_queue = "attaching"

@signals.worker_ready.connect
def note(**_):
    pathlib.Path("ready").touch()
"""
_CELERY = ("-m", "celery", "-A", "shop")
_NODE = "shop@attaching"
_ATTACHED = "--include=cyme.attach"


def attach(run: Run) -> None:
    """What does attaching add to a worker, and what does a probe cost?

    The worker has two processes. Its memory is the PSS of all its processes.
    """
    if not run.broker:
        run.branches("one")  # for its broker
    (run.directory / "shop.py").write_text(_SHOP)
    (run.directory / "cyme").symlink_to(run.checkout / "cyme")
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = f"127.0.0.1:{unused.getsockname()[1]}"
    _footprint(run, _ATTACHED)  # compiles the modules
    for _ in range(run.either(7, 1)):
        plain_s, plain_mib = _footprint(run)
        attached_s, attached_mib = _footprint(run, _ATTACHED)
        _, serving_mib = _footprint(run, _ATTACHED, address=address)
        run.add("plain start, s", plain_s)
        run.add("plain memory, MiB", plain_mib)
        run.add("added to the start, s", attached_s - plain_s)
        run.add("added memory, MiB", attached_mib - plain_mib)
        run.add("added memory with HTTP, MiB", serving_mib - plain_mib)
    _start(run, _ATTACHED)
    script = "import sys; from cyme.probe import main; sys.exit(main())"  # as ``cyme-probe`` is
    ours = partial(_processor_ms, run, "-c", script, "alive")
    peer = partial(_processor_ms, run, *_CELERY, "inspect", "ping", "-t", "30", "-d", _NODE)
    for _ in range(run.either(7, 1)):
        run.add("the probe, ms", ours())
        run.add("celery inspect ping, ms", peer())
    run.compare("the probe, ms", "celery inspect ping, ms")


def _python(run: Run, *arguments: str, address: str = "") -> psutil.Popen:
    variables = {"CYME_PROBE_DIR": str(run.directory), "CYME_PROBE_ADDRESS": address}
    # The editable installation of a checkout would slow the start of each interpreter.
    base = Path(sys.executable).resolve()
    python = cached_python("attaching", base, partial(create_venv, base), ["celery[redis]"])
    return run.spawn("shop", python, *arguments, variables=variables, cwd=run.directory)


def _start(run: Run, *options: str, address: str = "") -> psutil.Popen:
    ready = run.directory / "ready"
    ready.unlink(missing_ok=True)
    worker = _python(run, *_CELERY, "worker", "-c", "2", "-n", _NODE, *options, address=address)
    run.wait_until(ready.exists, "the worker is ready")
    return worker


def _footprint(run: Run, *options: str, address: str = "") -> tuple[float, float]:
    """Return the seconds of a worker's start, and its memory in MiB."""
    began_at = time.time()
    worker = _start(run, *options, address=address)
    time.sleep(SETTLE_S)
    size = sum(each.memory_full_info().pss for each in (worker, *worker.children()))
    worker.terminate()
    worker.wait(TIMEOUT_S)
    return (run.directory / "ready").stat().st_mtime - began_at, size / 2**20


def _processor_ms(run: Run, *arguments: str) -> float:
    before_s = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    if _python(run, *arguments).wait(TIMEOUT_S):
        raise BenchmarkFailed("A probe of a healthy worker has failed.")
    return 1000 * (sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before_s)
