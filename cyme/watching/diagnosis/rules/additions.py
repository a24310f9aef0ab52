"""Rule: does a worker lack one of Cyme's additions to Celery, or a permission that one needs?"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cyme.base.text.words import does, listed
from cyme.watching.diagnosis.rules.findings import SHOWN_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.worker_protocol.additions import DISABLED_VARIABLE, LIMITS_ADDITION, described

#: An app, the additions that its workers lack with the reasons, and those that are disabled.
_Lack = tuple[str, tuple[tuple[str, str], ...], frozenset[str]]

_CHECK_BROKER: Final = "Check the broker and its nodes. The workers keep trying, and log the error."


def additions_missing(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for the workers of each app that lack the same, unless that is wanted."""
    for (app, missing, disabled), names in _instances_by_lack(facts).items():
        lacking = [name for name, _ in missing if name not in disabled]
        if not lacking:
            continue
        workers = [each for each in facts.workers if each.instance in names]
        failing = [name for name in lacking if any(name in _faults(each) for each in workers)]
        refusals = [it for name in failing for it in _refusals(workers, name)]
        every = ",".join(name for name, _ in missing if name not in failing)
        command = f"cyme set app {app} disabled_additions={every}"
        confirms = "The command"
        if app in facts.watched_apps:
            command = ""
            confirms = f"{DISABLED_VARIABLE}={every} in their environment"
        advice = []
        if failing:
            advice.append(_grant("cyme.rules.") if refusals else _CHECK_BROKER)
        if failing == lacking:
            command = ""
        else:
            advice.append(
                f"Upgrade Cyme, or use an earlier Celery. {confirms} only confirms that the "
                "workers run without the addition."
            )
        yield Finding(
            cause=Cause.ADDITION_MISSING,
            app=app,
            reason=f"{does(names, 'run')} tasks without Cyme's addition {listed(lacking)}.",
            evidence=(*(Evidence(described(*each)) for each in missing), *refusals),
            command=command,
            advice=" ".join(advice),
            instances=tuple(names),
        )


def limits_refused(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for the workers of each app whose own user may not count limited tasks."""
    refused = [each for each in facts.concerned if _faults(each).get(LIMITS_ADDITION)]
    named = {each.app for each in facts.limits if each.refusal}  # the branch is refused too
    for app in sorted({each.app for each in refused} - named):
        workers = [each for each in refused if each.app == app]
        names = tuple(each.instance for each in workers)
        yield Finding(
            cause=Cause.LIMIT_NOT_PERMITTED,
            app=app,
            reason=f"{does(names, 'hold')} back all limited tasks, for lack of a permission at "
            "the broker.",
            evidence=tuple(_refusals(workers, LIMITS_ADDITION)),
            advice=f"{_grant('cyme.limit.')} The tasks then start by themselves.",
            instances=names,
        )


def _faults(worker: WorkerFacts) -> Mapping[str, str]:
    return worker.answer.broker_faults if worker.answer else {}


def _refusals(workers: Sequence[WorkerFacts], addition: str) -> list[Evidence]:
    errors = sorted({_faults(each).get(addition, "") for each in workers} - {""})
    return [Evidence(f"the broker answers: {each}") for each in errors[:SHOWN_MAX]]


def _grant(prefix: str) -> str:
    return (
        "Grant the workers' user the permission that the broker names, for all names that begin "
        f"with {prefix}"
    )


def additions_disabled(facts: Facts) -> Iterator[str]:
    """Yield a sentence for the workers that lack additions only because a parameter names them."""
    for (_, missing, disabled), names in _instances_by_lack(facts).items():
        if all(name in disabled for name, _ in missing):
            without = listed([name for name, _ in missing])
            yield f"{does(names, 'run')} without the addition {without} (disabled_additions)."


def _instances_by_lack(facts: Facts) -> dict[_Lack, list[str]]:
    instances_by_lack: dict[_Lack, list[str]] = {}
    for worker in facts.workers:
        if worker.answer is not None and worker.answer.missing_additions:
            missing = tuple(sorted(worker.answer.missing_additions.items()))
            disabled = frozenset(worker.answer.disabled_additions)
            instances_by_lack.setdefault((worker.app, missing, disabled), []).append(
                worker.instance
            )
    return instances_by_lack
