"""Generates ordinary days of a Celery application: a set-up, its traffic and its faults.

A day is frozen data without a clock, so real workers and a simulation can both play it::

    day = generate(7, length_s=3600, rate_per_s=200, workers=50)
    for job in day.traffic.jobs():
        ...

The same arguments give the same day. Each part has its own stream of random numbers, so a new or
overridden part changes only what depends on it. Times count in seconds from the start of the day.

``weeks`` generates several groups of workers, and a week of their rollouts.
"""

from tests.support.days.day import SHORT_DAY_S, Day, generate
from tests.support.days.faults import Fault, FaultKind
from tests.support.days.setups import UNTROUBLED, Setup
from tests.support.days.traffic import (
    Burst,
    ErrorKind,
    Flow,
    Job,
    Outage,
    Span,
    Task,
    TaskKind,
    Text,
    Traffic,
)

__all__ = [
    "SHORT_DAY_S",
    "UNTROUBLED",
    "Burst",
    "Day",
    "ErrorKind",
    "Fault",
    "FaultKind",
    "Flow",
    "Job",
    "Outage",
    "Setup",
    "Span",
    "Task",
    "TaskKind",
    "Text",
    "Traffic",
    "generate",
]
