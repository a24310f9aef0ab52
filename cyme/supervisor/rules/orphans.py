"""Orphan workers: they run on although their branch is gone and their instance is not theirs.

A branch that is alive ends such workers itself. One that never starts again cannot, so another
branch tells them over their broker to finish their tasks and end. Which ones may be there follows
from the records; whether they are is asked of the broker.

Laws:

* a worker whose instance belongs to its branch is none, whatever became of the branch;
* a worker of a branch that is there is none: that branch sees to it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from cyme.lazy_dataclasses import dataclass
from cyme.models.names import node_name
from cyme.models.records import BranchId, Instance


@dataclass(frozen=True, slots=True)
class Orphan:
    instance: Instance  # as it is known now, maybe a tombstone
    branch: BranchId  # that ran it, and is gone

    @property
    def node(self) -> str:
        return node_name(self.instance.name, self.branch)

    @property
    def why(self) -> str:
        if self.instance.deleted:
            return "its instance was deleted"
        return f"branch {self.instance.owner!r} runs its instance now"


def orphans(instances: Iterable[Instance], gone: Collection[BranchId]) -> Iterator[Orphan]:
    """Yield the workers of branches that are gone that may run on and are not to."""
    for instance in instances:
        for branch in gone:
            # One that was deleted ran where it was last, or where it was at home.
            if instance.deleted:
                if branch in (instance.owner, instance.home):
                    yield Orphan(instance, branch)
            elif branch != instance.owner:
                yield Orphan(instance, branch)
