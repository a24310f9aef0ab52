"""Rule: does a worker lack one of Cyme's additions to Celery?"""

from __future__ import annotations

from collections.abc import Iterator

from cyme.features.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.features.diagnosis.rules.inputs import Facts
from cyme.text.words import does, listed
from cyme.worker_protocol.additions import DISABLED_VARIABLE, described

#: An app, the additions that its workers lack with the reasons, and those that are disabled.
_Lack = tuple[str, tuple[tuple[str, str], ...], frozenset[str]]


def additions_missing(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for the workers of each app that lack the same, unless that is wanted."""
    for (app, missing, disabled), names in _instances_by_lack(facts).items():
        lacking = [name for name, _ in missing if name not in disabled]
        if not lacking:
            continue
        every = ",".join(name for name, _ in missing)
        command = f"cyme set app {app} disabled_additions={every}"
        confirms = "The command"
        if app and app == facts.watched_app:
            command, confirms = "", f"{DISABLED_VARIABLE}={every} in their environment"
        yield Finding(
            cause=Cause.ADDITION_MISSING,
            app=app,
            reason=f"{does(names, 'run')} tasks without Cyme's addition {listed(lacking)}.",
            evidence=tuple(Evidence(described(*each)) for each in missing),
            command=command,
            advice=(
                f"Upgrade Cyme, or use an earlier Celery. {confirms} only confirms that the "
                "workers run without the addition."
            ),
            instances=tuple(names),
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
