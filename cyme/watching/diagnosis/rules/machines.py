"""Rules: does the fault of one machine, or of its network, explain other findings?"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from cyme.base.text.words import listed
from cyme.models.branches import BranchInfo, BranchState
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction

#: If so many branches and a broker are all silent, the branch that misses them is the suspect.
SILENT_MIN: Final = 2

_OF_FULL_DISK: Final = frozenset({Cause.DATABASE_LOST, Cause.INSTANCE_NOT_RUNNING})


def if_isolated(
    findings: Sequence[Finding], here: str, branches: Sequence[BranchInfo]
) -> Sequence[Finding]:
    """Blame neither the broker nor the other branches, if a branch reaches none of them."""
    failed = {_branch_of(each) for each in findings if each.cause is Cause.BRANCH_FAILED}
    others = {it.id for it in branches if it.id != here and it.state is not BranchState.LEFT}
    # An isolated branch that has all instances counts the others as gone after some minutes.
    failed |= {it.id for it in branches if it.is_gone}
    away = [each for each in findings if each.cause is Cause.BROKER_AWAY]
    if not away or len(others) < SILENT_MIN or not others <= failed:
        return findings
    isolated = Finding(
        cause=Cause.BRANCH_CUT_OFF,
        reason=f"The branch {here} reaches no other branch, and cannot use the broker: its own "
        "machine has probably lost the network.",
        evidence=(
            Evidence(f"{listed(sorted(others))} are silent"),
            *(Evidence(each.reason.removesuffix(".")) for each in away),
        ),
        remedy=Remedy(RemedyAction.DESCRIBE_BRANCH, branch=here),
        advice="Ask a branch on another machine. If the broker and the other branches are down "
        "there too, start them.",
        is_certain=False,
    )
    return [isolated, *(it for it in findings if it not in away and _branch_of(it) not in others)]


def behind_partitions(findings: Sequence[Finding]) -> Sequence[Finding]:
    """Do not advise starting a branch that runs behind a partition, for its instances either."""
    advice = {_branch_of(it): it.advice for it in findings if it.cause is Cause.PARTITION}

    def corrected(finding: Finding) -> Finding:
        branch = _branch_of(finding)
        if finding.cause is not Cause.INSTANCE_NOT_RUNNING or branch not in advice:
            return finding
        reason = f"{finding.instances[0]} is on the branch {branch}, which is behind the partition."
        return replace(finding, reason=reason, advice=advice[branch])

    return [corrected(each) for each in findings]


def disks_first(findings: Sequence[Finding], owners: Mapping[str, str]) -> Sequence[Finding]:
    """Move a short disk, which is otherwise a mere warning, before what fails on its branch."""
    disks = {_branch_of(it): it for it in findings if it.cause is Cause.DISK_NEARLY_FULL}
    ordered: list[Finding] = []
    for finding in findings:
        if finding.cause in _OF_FULL_DISK:
            branches = (_branch_of(finding), *(owners.get(each, "") for each in finding.instances))
            ordered += (disks.pop(each) for each in branches if each in disks)
        if finding.cause is not Cause.DISK_NEARLY_FULL:
            ordered.append(finding)
        elif _branch_of(finding) in disks:
            ordered.append(disks.pop(_branch_of(finding)))
    return ordered


def _branch_of(finding: Finding) -> str:
    return finding.remedy.branch if finding.remedy else ""
