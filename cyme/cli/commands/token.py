"""``cyme token``: the tokens of the cluster."""

from __future__ import annotations

import sys

import click

from cyme.base.text.words import listed
from cyme.cli import environment, kinds
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.options import LISTED, OUTPUT, YES, Group, Named, command, on_branch, option
from cyme.cli.printing import print_data, print_rows
from cyme.cli.reading import rows_of
from cyme.cli.reading.cluster import here
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.session import CommandSession
from cyme.models.access import FIRST_ADMIN, STORE_LACKS_REVOCATION, THE_STORE

token = Group(
    name="token",
    help="Create, list and revoke tokens. A viewer may read, support also the arguments and "
    "results of tasks. An operator may also create and change what runs, an administrator may "
    "also choose the code that runs.",
    examples="""
    cyme token create prometheus --role viewer > cyme.token
    cyme token create contractor --expires 30d
    cyme token create ci --role admin -a shop
    cyme token list
    cyme token revoke ann --cascade
    """,
)


@command(
    "create",
    "Create a token and print it. The token is shown only this once. With -a it is for that app "
    "alone; a default app does not count.",
    group=token,
)
@click.argument("name")
@option(
    "-r, --role",
    "The role of the token.",
    type=click.Choice(["viewer", "support", "operator", "admin"]),
    default="operator",
    show_default=True,
)
@option("--all-branches", "This is the default.", expose_value=False)
@option("--expires SECONDS", "Expire after this time, such as 30d.")
@OUTPUT
def create(session: CommandSession, name: str, *, role: str, expires: float | None) -> None:
    session.check_app()
    app = session.given.app  # a default app of the context does not count
    made = session.client.cluster_tokens.create(name, role, expires_s=expires, app=app)
    whose = f"the app {app}" if app else "all apps"
    session.info(f"This is the token {made.name!r} of {whose}, with the role {made.role}.")
    if environment.is_terminal(sys.stdout):
        session.info("Keep it: it is not shown again.")
    if session.given.output is not None:
        print_data(session, made)
    else:
        session.out(made.token)
    session.flush()
    if made.warning:
        session.warn(made.warning)
    if made.unconfirmed:
        session.warn(
            f"It has not reached {listed(made.unconfirmed)} yet. A branch gets it when it returns."
        )


@command("list", "List all tokens and invitations, and who made them.", group=token)
@on_branch("List only the tokens that this branch accepts.")
@LISTED
def list_tokens(session: CommandSession, branch: str | None) -> None:
    print_rows(session, kinds.TOKENS, rows_of(session, kinds.TOKENS, RowFilter(branch=branch)))


@command(
    "revoke",
    "Revoke a token, an invitation or a join token on all branches. The command names the tokens "
    "that it has made, and offers to revoke those too.",
    group=token,
)
@click.argument("name", type=Named("token"))
@YES
@option("--cascade", "Also revoke the tokens that it has made, and those that they have made.")
@option("--force", "Revoke the token even if this command is using it.")
@on_branch("Revoke the token in this branch's list, such as its admin.token.")
@option("--all-branches", "For the name admin: revoke the admin.token of every running branch.")
def revoke(
    session: CommandSession,
    name: str,
    *,
    cascade: bool,
    force: bool,
    branch: str | None,
    all_branches: bool,
) -> Exit:
    if all_branches and branch is not None:
        raise BadUsage("Use --branch or --all-branches, not both.")
    # All machines have a token of that name, and each needs its own.
    is_of_one = branch is not None or (name == FIRST_ADMIN and not all_branches)
    if not is_of_one:
        return _revoke_everywhere(session, name, cascade=cascade, force=force, is_sure=all_branches)
    if cascade:
        raise BadUsage("--cascade is not for the token of one branch.")
    _revoke_at(session, name, branch or here(session), force=force)
    return Exit.OK


def _revoke_at(session: CommandSession, name: str, branch: str, *, force: bool) -> None:
    tokens = session.client.branch_of(branch).tokens
    is_shared = any(each.name == name for each in session.client.cluster_tokens.infos())
    if is_shared and not any(each.name == name for each in tokens.all()):
        session.warn(f"The cluster's token {name} stays valid. Leave --branch out to revoke it.")
    session.confirm(f"Revoke the token {name} of the branch {branch}", 1)
    tokens.revoke(name, force=force)
    session.info(f"The token {name} of the branch {branch} is revoked.")


def _revoke_everywhere(
    session: CommandSession, name: str, *, cascade: bool, force: bool, is_sure: bool
) -> Exit:
    access = session.client.cluster_tokens.access()
    made = sorted({each.name for each in session.client.cluster_tokens.access(made_by=name).tokens})
    also = f", and what it has made ({', '.join(made)})" if made and cascade else ""
    session.confirm(f"Revoke the token {name}{also}", 1)
    if made and not (cascade or session.given.yes) and environment.may_ask():
        cascade = click.confirm(f"{name} has made {', '.join(made)}. Revoke those too?", err=True)
    done = session.client.cluster_tokens.revoke(name, force=force, cascade=cascade)
    if not (is_sure or made or any(it.name == name for it in access.tokens)):
        raise CommandFailed(
            f"No branch that answers has a valid token named {name}; check the name with 'cyme "
            "token list'. If a branch that is down has one, that token ends when it returns.",
            Exit.NOT_FOUND,
        )
    where = "on the branches that answer" if done.unconfirmed else "everywhere"
    session.info(f"The token {name} is revoked {where}.")
    if ended := done.also_revoked:
        session.info(f"So are the tokens that it has made: {', '.join(ended)}.")
    if valid := done.still_valid:
        advice = (
            "This command's token is among them, and has made the others."
            if cascade
            else f"To end them: cyme token revoke {name} --cascade"
        )
        session.warn(f"{name} has made tokens that stay valid: {', '.join(valid)}. {advice}")
    if THE_STORE in done.unconfirmed:
        session.warn(STORE_LACKS_REVOCATION)
    if branches := [each for each in done.unconfirmed if each != THE_STORE]:
        session.warn(
            f"The revocation has not reached {listed(branches)} yet. A branch that is "
            "down learns it when it returns. One that is cut off accepts the token until then."
        )
    return Exit.PARTLY if done.unconfirmed else Exit.OK
