"""``cyme invite``: prints the line that admits a colleague or a machine."""

from __future__ import annotations

import click
from click.core import ParameterSource

from cyme.cli.commands.membership import set_address
from cyme.cli.exits import BadUsage
from cyme.cli.options import OUTPUT, command, option
from cyme.cli.printing import print_data
from cyme.cli.session import CommandSession


@command(
    "invite",
    "Print the line that gives a colleague a role, or that joins a machine to the cluster. A "
    "colleague's line works once. A machine's line works on any number of machines, and gives each "
    "of them the cluster's secret. 'cyme token revoke' revokes both kinds. The branch must serve "
    "TLS; without it, use 'cyme token create'.",
    """
    cyme invite ann --role viewer               prints: cyme login TOKEN
    cyme invite bob -a shop                     for the app shop alone
    cyme invite --machine                       prints: cyme-branch join TOKEN
    cyme invite --machine autoscaling --expires 90d -o jsonpath='{.token}'
    """,
)
@click.argument("name", required=False)
@option("--machine", "Invite machines. NAME is then optional.")
@option(
    "-r, --role",
    "The colleague's role.",
    type=click.Choice(["viewer", "support", "operator", "admin"]),
    default="operator",
    show_default=True,
)
@option("--expires TIME", "How long the line works.", default="1d", show_default=True)
@option(
    "--cluster-address NAME[:PORT]",
    "First set the lasting address of the cluster, as 'cyme cluster-address' does.",
)
@OUTPUT
def invite(
    session: CommandSession,
    name: str | None,
    *,
    cluster_address: str | None,
    machine: bool,
    role: str,
    expires: str,
) -> None:
    if name is None and not machine:
        raise BadUsage("Whom? Use: cyme invite NAME, or cyme invite --machine.")
    source = click.get_current_context().get_parameter_source("role")
    if machine and source is not ParameterSource.DEFAULT:
        raise BadUsage("A machine has no role: it gets the cluster's secret. Leave out --role.")
    session.check_app()
    if cluster_address is not None:
        session.info(f"The cluster's address is {set_address(session, cluster_address).address}.")
    app = session.given.app  # a default app of the context does not count
    if machine and app:
        session.warn("--app has no effect here. A machine gets the secret of the whole cluster.")
        app = None
    made = session.client.cluster_tokens.invite(
        name, role, machine=machine, expires=expires, app=app
    )
    if made.warning:
        session.warn(made.warning)
    if session.given.output is not None:
        print_data(session, made)
        return
    rights = f"the role {role} in the app {app}" if app else f"the role {role}"
    use = "joins a machine to the cluster" if machine else f"gives {name} {rights}, once"
    session.info(f"This line {use}. It expires in {expires}.")
    session.out(made.command)
    session.info(f"To revoke it: cyme token revoke {made.name}")
