"""``cyme move``, ``drain``, ``undrain`` and ``rebalance``: the placement of instances."""

from __future__ import annotations

from collections.abc import Sequence

import click

from cyme.base.text.words import counted
from cyme.cli import actions, kinds
from cyme.cli.environment import may_ask
from cyme.cli.exits import Exit
from cyme.cli.kinds import ResourceKind
from cyme.cli.options import BRANCH, INSTANCE, LISTED, NOWAIT, OUTPUT, YES, command, kept, option
from cyme.cli.printing import print_rows, print_written
from cyme.cli.reading import row_of
from cyme.cli.session import CommandSession
from cyme.cli.text.columns import column
from cyme.cli.waiting import wait_until_empty
from cyme.client.branches import Move
from cyme.client.info import TypedInfo
from cyme.values import asdict


class _MoveRow(TypedInfo):
    instance: str
    source: str
    target: str | None
    reason: str


_MOVES: ResourceKind[_MoveRow] = ResourceKind(
    _MoveRow, "moves", "instance", (), "instance",
    (
        column("INSTANCE", lambda it: it.instance, flexible=True),
        column("FROM", lambda it: it.source, flexible=True),
        column("TO", lambda it: it.target, flexible=True),
        column("REASON", lambda it: it.reason, flexible=True),
    ),
)  # fmt: skip


@command(
    "move",
    "Move an instance to another branch. The new worker starts before the old one stops, unless "
    "the restart order is stop-first.",
    """
    cyme move w1 branch2
    cyme move w1                                wherever there is room
    """,
)
@click.argument("name", metavar="INSTANCE", type=INSTANCE)
@click.argument("branch", required=False, type=BRANCH)
@OUTPUT
@NOWAIT
def move(session: CommandSession, name: str, branch: str | None) -> None:
    print_written(session, kinds.INSTANCES, actions.move(session, name, branch))


@command(
    "drain",
    "Move all instances off a branch, and give it no new ones. Each earlier worker finishes its "
    "running tasks, and returns the others to their queues.",
    """
    cyme drain branch2 --dry-run                what can move, and what cannot
    cyme drain branch2                          before its machine is serviced
    cyme drain branch2 --wait                   until no worker is left on it
    """,
)
@click.argument("branch", type=BRANCH)
@option("--dry-run", "Only show which instances would move, and why others cannot.")
@YES
@kept("--wait", "Wait until no worker is left on it.")
@LISTED
def drain(session: CommandSession, branch: str, dry_run: bool) -> int:
    session.given.warn_of_unread("app")  # before the question: the instances of all apps move
    branch_row = row_of(session, kinds.BRANCHES, branch)
    model = session.client.branch_of(branch)
    if dry_run or (branch_row.instances and not session.given.yes and may_ask()):
        code = show_moves(session, model.drain(dry_run=True), are_planned=True)
        if dry_run:
            return code
    session.confirm(
        f"Move {counted(branch_row.instances, 'instance')} off the branch {branch}",
        branch_row.instances,
    )
    moves = model.drain()
    moving = sum(bool(each.target) for each in moves)
    begun = f" Cyme is moving {counted(moving, 'instance')}." if moving else ""
    session.info(f"The branch {branch} accepts no more instances.{begun}")
    code = show_moves(session, moves)
    if session.given.wait and code:
        session.info("The command does not wait, because the branch cannot become empty.")
    elif session.given.wait:
        wait_until_empty(session, branch)
    return code


@command("undrain", "Let a drained branch accept instances again.")
@click.argument("branch", type=BRANCH)
def undrain(session: CommandSession, branch: str) -> None:
    session.client.branch_of(branch).undrain()
    session.info(f"The branch {branch} accepts instances again.")


@command(
    "rebalance",
    "Move instances so that all branches are about equally full.",
    "cyme rebalance --dry-run",
)
@option("--dry-run", "Only show which instances would move.")
@YES
@LISTED
def rebalance(session: CommandSession, dry_run: bool) -> int:
    session.given.warn_of_unread("app")  # as for a drain
    planned = session.client.rebalance(dry_run=True)
    if dry_run or not planned:
        return show_moves(session, planned, are_planned=True)
    moving = [each for each in planned if each.target]
    session.confirm(f"Move {counted(len(moving), 'instance')}", len(moving))
    moves = session.client.rebalance()
    if any(each.target for each in moves):
        session.info("The moves have begun. 'cyme get instances -w' shows their progress.")
    return show_moves(session, moves)


def show_moves(
    session: CommandSession, moves: Sequence[Move], *, are_planned: bool = False
) -> Exit:
    """Print moves. If an instance cannot move, return PARTLY if others have begun, else FAILED."""
    print_rows(
        session, _MOVES, [_MoveRow(asdict(each)) for each in moves], nothing="No instance moves."
    )
    stuck = [move for move in moves if not move.target]
    if stuck:
        session.info(f"{len(stuck)} cannot move.")
    if any("pinned" in move.reason for move in stuck):
        session.info(
            "'cyme move INSTANCE BRANCH' moves a pinned instance; 'cyme set instance INSTANCE "
            "pinned=false' lets Cyme move it."
        )
    if not stuck:
        return Exit.OK
    return Exit.FAILED if are_planned or len(stuck) == len(moves) else Exit.PARTLY
