"""Distinguishes the running jobs of a pool of processes from those that no process has yet.

Up to Celery 5.5, a reconnect makes the pool forget both, so the worker never learns that the
running tasks have ended. They would send no last event and count as running for ever. On Redis,
nothing would acknowledge their messages, so each task would return and run twice.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from cyme.inside.worker.hooks import Hooks


def keep_running_jobs(hooks: Hooks) -> None:
    """Several additions may call this."""
    if prefork := sys.modules.get("celery.concurrency.asynpool"):
        hooks.wrap(prefork.AsynPool, "flush", flush_unsent_jobs)


def flush_unsent_jobs(flush: Callable[[Any], None], pool: Any) -> None:
    jobs = pool._cache  # noqa: SLF001 - billiard's jobs
    sent = {key: job for key, job in jobs.items() if _is_sent(job)}
    flush(pool)
    for key, job in sent.items():
        if key not in jobs and not job.ready():
            jobs[key] = job
            pool._busy_workers.add(job._write_to.inqW_fd)  # noqa: SLF001 - as since Celery 5.6


def unsent_job(pool: Any, request: Any) -> Any:
    """Return a request's job if prefork has it and waits for a free process, as after scaling."""
    processes = getattr(pool, "_pool", None)
    job = request._apply_result and request._apply_result()  # noqa: SLF001 - Celery has no API for it
    return job if job in getattr(processes, "outbound_buffer", ()) else None


def take_back(pool: Any, request: Any) -> bool:
    """Take back a request that no process has been sent yet; return whether it was one."""
    job = unsent_job(pool, request)
    if job is not None:
        pool._pool.outbound_buffer.remove(job)  # noqa: SLF001 - as above
        job.discard()
    return job is not None


def _is_sent(job: Any) -> bool:
    process = getattr(job, "_write_to", None)
    return process is not None and process.is_alive()
