"""Compares the two sides of a day, and names the bars that Cyme misses."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import median

from benchmarks.day import claims, honesty
from benchmarks.day.counts import Counts, coverage, reader_faults
from benchmarks.day.excuses import delaying, explains_double, may_be_late, may_be_lost
from benchmarks.day.ledger import Attempt, Ledger, worker_name
from benchmarks.day.side import Outcome
from benchmarks.report import number, quantile
from tests.support.days import Setup

WAITING = "waiting p99, s"
DONE = "all done, s"
IDLE_COMMANDS = "idle commands a minute"
IDLE_WRITES = "idle MB written a minute"
NEIGHBOURS = "share of the plain neighbours"
#: Cyme's figure may be plain Celery's times a factor, plus a margin.
BARS = {
    WAITING: (1.2, 0.05),
    DONE: (1.1, 0.0),
    IDLE_COMMANDS: (3.0, 0.0),
    IDLE_WRITES: (1.0, 0.2),
    NEIGHBOURS: (1.0, 0.25),
    "refused tasks": (1.1, 0.0),
    "refused connections": (1.1, 0.0),
    "dead letters": (1.1, 0.0),
}
#: The events of a plain worker that has its heartbeat. A quiet one may send nothing at all.
HEARTBEATS_A_MINUTE = 30
#: Celery converts a countdown between two clocks.
CLOCK_ERROR_S = 0.05


@dataclass(frozen=True, slots=True, kw_only=True)
class Round:
    """One play of a day on both sides."""

    cyme: dict[str, float]
    plain: dict[str, float]
    #: What went wrong under Cyme alone and without an excuse, with its attempts, tasks or causes.
    wrong: dict[str, list[str]]
    #: How long Cyme's slots were busy with tasks that plain Celery never finished.
    extra_work_s: float
    #: The figures of Cyme's history, and the last answer of ``cyme why``.
    told: dict[str, float] = field(default_factory=dict)
    verdict: str = ""
    #: How much the readers of events have checked, if the day has them.
    coverage: str = ""


def compare(setup: Setup, cyme: Outcome, plain: Outcome) -> Round:
    ours = cyme.ledger
    theirs = plain.ledger
    comparable = _undisturbed(ours, setup) & _undisturbed(theirs, setup)
    ran_once = [
        key for key, each in theirs.attempts.items() if len(each.started) == len(each.ended) == 1
    ]
    redelivers = (
        setup.is_amqp
        or setup.plain_workers > 0
        or any(len(each.started) > 1 for each in theirs.attempts.values())
    )

    def is_lost(attempt: Attempt) -> bool:
        return attempt.is_missing and not may_be_lost(attempt, ours, setup)

    def is_doubled(attempt: Attempt) -> bool:
        # Each run of a task sends its retry or its next stage.
        messages = max([1, *(len(each.ended) for each in attempt.after)])
        excuses = (
            explains_double(each, attempt, setup, redelivers=redelivers) for each in ours.incidents
        )
        return len(attempt.started) > messages + sum(excuses)

    wrong = {
        "lost": [key for key in ran_once if is_lost(ours.attempts[key])],
        "doubled": [key for key in ran_once if is_doubled(ours.attempts[key])],
        "early": [key for key, each in ours.attempts.items() if _is_early(each)],
        "out of order": [] if any(_overtaken(theirs, setup)) else list(_overtaken(ours, setup)),
    }
    if account := cyme.account:
        wrong |= honesty.history_faults(setup, ours, account)
        wrong |= honesty.diagnosis_faults(setup, ours, theirs, account)
    our_counts = Counts.of(setup, ours, cyme.readings)
    their_counts = Counts.of(setup, theirs, plain.readings)
    wrong |= reader_faults(our_counts, their_counts)
    extra_s = [
        each.task.run_s
        for key, each in ours.attempts.items()
        if each.ended and not theirs.attempts[key].ended
    ]
    return Round(
        cyme=_figures(ours, comparable, setup) | cyme.usage | our_counts.figures(),
        plain=_figures(theirs, comparable, setup) | plain.usage | their_counts.figures(),
        wrong={what: keys for what, keys in wrong.items() if keys},
        extra_work_s=sum(extra_s) / setup.all_slots,
        told=honesty.figures(setup, ours, account) if account else {},
        verdict=account.answers[-1].verdict if account else "",
        coverage=coverage(their_counts) if plain.readings else "",
    )


def judge(setup: Setup, cyme: Outcome) -> Round:
    """Return the round of a day that has no plain side."""
    ledger = cyme.ledger
    account = cyme.account
    assert account is not None
    return Round(
        cyme={},
        plain={},
        wrong=honesty.state_faults(setup, ledger, account) | claims.faults(setup, ledger, account),
        extra_work_s=0.0,
        told=honesty.figures(setup, ledger, account) | honesty.conclusions(setup, ledger, account),
        verdict=account.answers[-1].verdict,
    )


def wrong_runs(rounds: Sequence[Round]) -> list[str]:
    """Describe the runs that went wrong in any round. Noise excuses none."""
    wrong = {what: keys for each in rounds for what, keys in each.wrong.items()}
    return [f"{len(keys)} {what} ({', '.join(keys[:3])})" for what, keys in wrong.items()]


def missed_bars(setup: Setup, rounds: Sequence[Round]) -> Iterator[str]:
    """Describe each median that exceeds both its bar and the noise of plain Celery."""
    for name, (factor, margin) in BARS.items():
        # RabbitMQ writes to its disk long after the cause.
        if name not in rounds[0].cyme or (name == IDLE_WRITES and setup.is_amqp):
            continue
        cyme, plain, noise = summary(rounds, name)
        reference = plain
        if name == IDLE_COMMANDS and setup.is_quiet:
            reference = max(plain, HEARTBEATS_A_MINUTE * setup.workers)
        limit = max(factor * reference + margin, plain + noise)
        if name in {WAITING, DONE}:
            limit += median(each.extra_work_s for each in rounds)
        elif name in {IDLE_COMMANDS, IDLE_WRITES}:
            # A shorter time may contain all chores of its minute, so it gets the whole allowance.
            limit *= max(1.0, 60 / rounds[0].cyme["idle, s"])
        if cyme > limit:
            yield f"{name}: {number(cyme)} against {number(plain)} (limit {number(limit)})"


def summary(rounds: Sequence[Round], name: str) -> tuple[float, float, float]:
    """Return a figure's median under Cyme, its median under plain Celery, and the range there."""
    plain = [each.plain[name] for each in rounds]
    return median(each.cyme[name] for each in rounds), median(plain), max(plain) - min(plain)


def processor_ratio(rounds: Sequence[Round], *roles: str) -> float:
    """Return the processor time of some roles under Cyme, as a multiple of the plain workers'."""
    _, plain_s, _ = summary(rounds, "processor of the workers, s")
    cyme_s = sum(summary(rounds, f"processor of the {role}, s")[0] for role in roles)
    return cyme_s / plain_s


def _undisturbed(ledger: Ledger, setup: Setup) -> set[str]:
    incidents = delaying(ledger, setup)
    return {
        key
        for key, each in ledger.attempts.items()
        if each.ended and each.is_expected
        if not may_be_late(each, incidents)
    }


def _figures(ledger: Ledger, comparable: set[str], setup: Setup) -> dict[str, float]:
    attempts = ledger.attempts.values()
    timed = [ledger.attempts[key] for key in comparable]
    waits_s = [each.wait_s for each in timed] or [0.0]
    figures = {
        "runs": sum(len(each.started) for each in attempts),
        "runs compared": len(timed),
        "never ended": sum(each.is_missing for each in attempts),
        "started again": sum(len(each.started) > 1 for each in attempts),
        "refused tasks": sum(len(each.refused) for each in attempts),
        "waiting median, s": median(waits_s),
        WAITING: quantile(waits_s, 0.99),
        DONE: max((each.ended[0].at - ledger.began_at for each in timed), default=0.0),
    }
    if setup.plain_workers:
        neighbours = set(map(worker_name, range(setup.managed_workers, setup.workers)))
        taken = sum(each.started[0].worker in neighbours for each in timed)
        figures[NEIGHBOURS] = taken / max(1, len(timed))
    return figures


def _is_early(attempt: Attempt) -> bool:
    """Return whether an attempt started before its countdown or its predecessors had ended."""
    # Celery counts a member of a chord twice if it runs twice.
    if not attempt.started or any(len(each.ended) > 1 for each in attempt.after):
        return False
    cause_at = attempt.sending[0].at if attempt.sending else attempt.sent_at
    return cause_at is None or attempt.started[0].at < cause_at + attempt.delay_s - CLOCK_ERROR_S


def _overtaken(ledger: Ledger, setup: Setup) -> Iterator[str]:
    """Yield the tasks that a worker took after a later one of the same queue and priority.

    A fault may reorder a queue, so only the time before the first one counts.
    """
    lanes = defaultdict(list)
    for key, each in ledger.attempts.items():
        # Several slots start their tasks in any order.
        marks = each.started if setup.slots == 1 else each.received
        if not (marks and each.sent) or each.delay_s:
            continue
        if all(marks[0].at < incident.began_at for incident in ledger.incidents):
            lanes[marks[0].worker, each.task.queue, each.task.priority].append((key, marks[0].at))
    for lane in lanes.values():
        yield from (key for (key, at), (_, next_at) in pairwise(lane) if next_at < at)
