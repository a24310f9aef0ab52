"""Rule: does a worker lack one of Cyme's additions to Celery?"""

from __future__ import annotations

from collections.abc import Iterator

from cyme.features.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.features.diagnosis.rules.inputs import Facts
from cyme.text.words import does, listed
from cyme.worker_protocol.additions import DISABLED, described


def additions_missing(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for the workers of each app that lack the same, unless that is wanted."""
    for (app, missing), names in _instances_by_lack(facts).items():
        lacking = [name for name, reason in missing if reason != DISABLED]
        if not lacking:
            continue
        every = ",".join(name for name, _ in missing)
        yield Finding(
            cause=Cause.ADDITION_MISSING,
            app=app,
            reason=f"{does(names, 'run')} tasks without Cyme's addition {listed(lacking)}.",
            evidence=tuple(Evidence(described(*each)) for each in missing),
            command=f"cyme set app {app} disabled_additions={every}",
            advice=(
                "Upgrade Cyme, or use an earlier Celery. The command only confirms that the "
                "workers run without the addition."
            ),
            instances=tuple(names),
        )


def additions_disabled(facts: Facts) -> Iterator[str]:
    """Yield a sentence for the workers that lack additions only because a parameter names them."""
    for (_, missing), names in _instances_by_lack(facts).items():
        if all(reason == DISABLED for _, reason in missing):
            without = listed([name for name, _ in missing])
            yield f"{does(names, 'run')} without the addition {without} (disabled_additions)."


def _instances_by_lack(facts: Facts) -> dict[tuple[str, tuple[tuple[str, str], ...]], list[str]]:
    found: dict[tuple[str, tuple[tuple[str, str], ...]], list[str]] = {}
    for worker in facts.workers:
        if worker.answer is not None and worker.answer.missing_additions:
            missing = tuple(sorted(worker.answer.missing_additions.items()))
            found.setdefault((worker.app, missing), []).append(worker.instance)
    return found
