"""Measures the processor time and the memory of each task, and adds them to its last event.

===============  ================================================================================
pool             figures
===============  ================================================================================
prefork, solo    The process runs one task at a time, so all its use counts for that task. The
                 processor time includes the programs that the task has waited for.
threads          The processor time of the task's thread. All threads share the memory.
any other        None. Greenlets share their thread, and a spawned process lacks this module.
===============  ================================================================================

Where tasks share the memory, ``LoneRuns`` measures some of them.

The kernel keeps one peak for a process. The addition resets that peak before a task, and never
after it. So ``worker_max_memory_per_child`` still sees the peak of the task that has just ended.

The first runs of a name in a process import modules and enlarge the heap. That is no leak, so their
events have no kept memory.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from resource import RUSAGE_CHILDREN, RUSAGE_SELF, getrusage, struct_rusage
from typing import TYPE_CHECKING, Any

from celery.app.trace import fast_trace_task, trace_task_ret
from celery.worker.request import Request
from celery.worker.state import active_requests

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.kept_memory import KeptMemory, LoneRuns
from cyme.worker_protocol import system

if TYPE_CHECKING:
    #: Processor time in microseconds, then the peak and the kept memory in KiB. None is unknown.
    Usage = tuple[int, int | None, int | None]
    Measure = Callable[..., tuple[Any, Usage]]

#: A peak that is at most this many KiB above the present size needs no reset.
SLACK_KIB = 1024

#: The runs of a name that warm a process up. The C library returns a large block to the system
#: after its first use, and keeps it after the second.
WARM_UP_RUNS = 3

_ENDS = ("task-succeeded", "task-failed", "task-retried")
_SHARING_POOLS = {f"celery.concurrency.{each}" for each in ("thread", "gevent", "eventlet")}


def install(hooks: Hooks) -> None:
    if measures := _measures_of(hooks):
        hooks.extend_pool(_Measuring, measures=measures, kept_memory=KeptMemory())
        hooks.on_event(_ENDS, _add_usage)
    if any(each.__module__ in _SHARING_POOLS for each in hooks.pool_class.__mro__):
        lone_runs = LoneRuns(active_requests, WARM_UP_RUNS)
        hooks.on_event(("task-started",), lone_runs.on_start)
        hooks.on_event(("task-succeeded",), lone_runs.on_success)


def _measures_of(hooks: Hooks) -> dict[object, Measure]:
    """Return the function that replaces each of Celery's tracers in the worker's pool."""
    modules = {each.__module__ for each in hooks.pool_class.__mro__}
    is_forked = getattr(hooks.worker, "pool_start_method", "fork") == "fork"
    if hooks.is_solo or ("celery.concurrency.prefork" in modules and is_forked):
        return {fast_trace_task: measure_fast_trace, trace_task_ret: measure_trace}
    if "celery.concurrency.thread" in modules:
        return {each: partial(_in_thread, each) for each in (fast_trace_task, trace_task_ret)}
    return {}


# --- in the main process -------------------------------------------------------------------------


class _Measuring:
    """A mixin for Celery's pools. The usage travels with the task's result, and leaves it here."""

    measures: dict[object, Measure]
    kept_memory: KeptMemory

    def apply_async(self, target: Any, *args: Any, **options: Any) -> Any:
        request = getattr(options.get("accept_callback"), "__self__", None)
        if isinstance(request, Request) and target in self.measures:
            target = self.measures[target]
            options["callback"] = partial(self._on_measured, request, options["callback"])
        return super().apply_async(target, *args, **options)  # type: ignore[misc]

    def _on_measured(self, request: Any, callback: Callable[[Any], Any], result: Any) -> Any:
        if isinstance(result, tuple):  # the pool itself reports a task that ends its thread
            result, (cpu_us, peak_kib, kept_kib) = result
            if kept_kib is not None:
                runs = self.kept_memory.add(request.worker_pid, request.type, kept_kib)
                kept_kib = kept_kib if runs > WARM_UP_RUNS else None
            request.cyme_usage = cpu_us, peak_kib, kept_kib
        return callback(result)


def _add_usage(request: Any, fields: dict[str, Any]) -> None:
    if usage := getattr(request, "cyme_usage", None):
        fields["cyme_usage"] = usage


# --- where the task runs -------------------------------------------------------------------------

# A pool of processes pickles a function by its name, so each tracer needs a function of its own.


def measure_fast_trace(*args: Any, **kwargs: Any) -> tuple[Any, Usage]:
    return _in_process(fast_trace_task, args, kwargs)


def measure_trace(*args: Any, **kwargs: Any) -> tuple[Any, Usage]:
    return _in_process(trace_task_ret, args, kwargs)


def _in_thread(trace: Callable[..., Any], *args: Any, **kwargs: Any) -> tuple[Any, Usage]:
    began_ns = time.thread_time_ns()
    result = trace(*args, **kwargs)
    return result, ((time.thread_time_ns() - began_ns) // 1000, None, None)


def _in_process(trace: Callable[..., Any], args: Any, kwargs: Any) -> tuple[Any, Usage]:
    request = args[2]
    arguments = request.get("args"), request.get("kwargs")
    size_before = system.resident_kib()
    before = _with_fresh_peak(size_before)
    cpu_before_s = _cpu_s(before)

    result = trace(*args, **kwargs)

    # The tracer leaves its own copy of the arguments there, which would count as kept memory.
    request["args"], request["kwargs"] = arguments
    after = getrusage(RUSAGE_SELF)
    cpu_us = round((_cpu_s(after) - cpu_before_s) * 1e6)
    size_after = system.resident_kib()
    if size_before is None or size_after is None:
        return result, (cpu_us, None, None)
    kept_kib = size_after - size_before
    peak_kib = None
    if after.ru_maxrss > before.ru_maxrss:
        peak_kib = max(0, kept_kib, after.ru_maxrss - size_before)
    elif before.ru_maxrss <= size_before + SLACK_KIB:  # else an earlier peak hides that of the task
        peak_kib = max(0, kept_kib)
    return result, (cpu_us, peak_kib, kept_kib)


def _with_fresh_peak(size_kib: int | None) -> struct_rusage:
    """Return the usage of this process, with its peak reset to its size if the kernel allows."""
    usage = getrusage(RUSAGE_SELF)
    if size_kib is None or usage.ru_maxrss <= size_kib + SLACK_KIB:
        return usage
    system.reset_peak()
    return getrusage(RUSAGE_SELF)


def _cpu_s(own: struct_rusage) -> float:
    children = getrusage(RUSAGE_CHILDREN)
    return own.ru_utime + own.ru_stime + children.ru_utime + children.ru_stime
