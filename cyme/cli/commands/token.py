"""``cyme token``: the tokens of a branch."""

from __future__ import annotations

import sys
from typing import Any

import click

from cyme.cli import environment, kinds
from cyme.cli.actions import each_of
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.options import LISTED, OUTPUT, YES, Group, Named, command, on_branch, option
from cyme.cli.printing import print_data, print_rows
from cyme.cli.reading import Wanted, here, rows_of
from cyme.cli.session import Session, present
from cyme.client.messages import path_of

_ON_BRANCH = on_branch(
    "The branch that stores the token.  [default: the one that the command talks to]"
)
_ON_ALL = option("--all-branches", "Apply to all branches of the cluster.")

token = Group(
    name="token",
    help="Create, list and revoke tokens of a branch. A viewer may read, an operator may also "
    "create and change what runs, an administrator may also choose the code that runs.",
    examples="""
    cyme token create prometheus --role viewer --all-branches > cyme.token
    cyme token list
    cyme token revoke prometheus --all-branches
    """,
)


@command("create", "Create a token and print it. The token is shown only this once.", group=token)
@click.argument("name")
@option(
    "-r, --role",
    "The role of the token.",
    type=click.Choice(["viewer", "operator", "admin"]),
    default="operator",
    show_default=True,
)
@_ON_BRANCH
@_ON_ALL
@OUTPUT
def create(session: Session, name: str, role: str, branch: str | None, all_branches: bool) -> Exit:
    first, *others = _branches(session, branch, all_branches=all_branches)

    def know(branch: str, secret: str | None = None) -> Any:
        return session.calls.value(
            "PUT",
            path_of("branches", branch, "tokens", name),
            members=present({"role": role, "secret": secret}),
            is_idempotent=secret is not None,
        )

    made = know(first)
    # Print the token first, so that it is not lost if sharing it with another branch fails.
    session.info(f"This is the token {name!r} of the branch {first}, with the role {role}.")
    if environment.is_terminal(sys.stdout):
        session.info("Keep it: it is not shown again.")
    if session.given.output is not None:
        print_data(session, made)
    else:
        session.out(str(made["token"]))
    session.flush()

    def share(branch: str) -> None:
        if branch != first:
            know(branch, str(made["token"]))
            session.info(f"The branch {branch} knows it too.")

    return each_of(session, [first, *others], share)


@command("list", "List the names and roles of tokens.", group=token)
@_ON_BRANCH
@LISTED
def list_tokens(session: Session, branch: str | None) -> None:
    print_rows(session, kinds.TOKENS, rows_of(session, kinds.TOKENS, Wanted(branch=branch)))


@command("revoke", "Revoke a token.", group=token)
@click.argument("name", type=Named("token"))
@YES
@option("--force", "Revoke the token even if this command is using it.")
@_ON_BRANCH
@_ON_ALL
def revoke(
    session: Session, name: str, force: bool, branch: str | None, all_branches: bool
) -> Exit:
    branches = _branches(session, branch, all_branches=all_branches)
    whose = "all branches" if all_branches else f"the branch {branches[0]}"
    session.confirm(f"Revoke the token {name} of {whose}", 1)

    def forget(branch: str) -> None:
        session.delete("branches", branch, "tokens", name, force=force or None)
        session.info(f"The token {name} of the branch {branch} is revoked.")

    return each_of(session, branches, forget)


def _branches(session: Session, branch: str | None, *, all_branches: bool) -> list[str]:
    """Return the selected branches. With ``all_branches``, the connected branch comes first."""
    if not all_branches:
        return [branch or here(session)]
    if branch is not None:
        raise BadUsage("Use --branch or --all-branches, not both.")
    asked = here(session)
    return [asked, *(name for name in session.get("branches") if name != asked)]
