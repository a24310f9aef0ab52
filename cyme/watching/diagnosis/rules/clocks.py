"""Rule: does the clock of a watched worker differ from the branch's?

The worker of an instance has the clock of its own branch, and the branches compare theirs.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cyme.base.text.words import duration, first_few
from cyme.watching.diagnosis.rules.findings import SHOWN_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts

#: A smaller difference misleads nobody, in seconds.
DIFFERENCE_S_MIN: Final = 30.0


def differing_clocks(facts: Facts) -> Iterator[Finding]:
    by_app: dict[str, dict[str, float]] = {}
    for worker in facts.concerned:
        behind_s = facts.clocks_behind_s.get(worker.instance, 0.0)
        if worker.runs and not worker.model.is_supervised and abs(behind_s) >= DIFFERENCE_S_MIN:
            by_app.setdefault(worker.app, {})[worker.instance] = behind_s
    for app, by_node in by_app.items():
        nodes = sorted(by_node)
        clauses = [_clause(node, by_node[node]) for node in nodes[:SHOWN_MAX]]
        what = f"Cyme's clock differs from those of {first_few(nodes, most=3)}"
        yield Finding(
            cause=Cause.CLOCK_DIFFERS,
            app=app,
            reason=f"Clocks differ: {what if len(nodes) > 1 else clauses[0]}.",
            evidence=tuple(map(Evidence, clauses)) if len(nodes) > 1 else (),
            advice="Synchronize the clocks of the machines (chrony, systemd-timesyncd). Until "
            "then, tasks with a countdown may run at the wrong time, and a list of recent tasks "
            "may lack those of such a worker.",
            instances=tuple(nodes),
        )


def _clause(node: str, behind_s: float) -> str:
    direction = "behind" if behind_s > 0 else "ahead of"
    return f"the clock of {node} is {duration(abs(behind_s))} {direction} Cyme's"
