"""The input of a diagnosis: plain values. ``Facts`` contains all others.

An unknown value is None, never 0.
"""

from cyme.watching.diagnosis.rules.inputs.broker import BackendFault, Facts, Rollout
from cyme.watching.diagnosis.rules.inputs.queues import (
    Pile,
    QueueFacts,
    QueueProgress,
    Removal,
    SlotUse,
)
from cyme.watching.diagnosis.rules.inputs.tasks import (
    UNREPORTED,
    DoubledSchedule,
    DoubledTask,
    DueStep,
    FreshFailures,
    LeftTask,
    NameFacts,
    PutOff,
    RunsOnWorker,
    TroubledTask,
    UnrunTask,
)
from cyme.watching.diagnosis.rules.inputs.workers import RecentMemory, WorkerFacts

__all__ = [
    "BackendFault",
    "DoubledSchedule",
    "DoubledTask",
    "DueStep",
    "Facts",
    "FreshFailures",
    "LeftTask",
    "NameFacts",
    "Pile",
    "PutOff",
    "QueueFacts",
    "QueueProgress",
    "RecentMemory",
    "Removal",
    "Rollout",
    "RunsOnWorker",
    "SlotUse",
    "TroubledTask",
    "UNREPORTED",
    "UnrunTask",
    "WorkerFacts",
]
