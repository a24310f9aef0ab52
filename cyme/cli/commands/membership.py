"""``cyme rotate-secret`` and ``cyme cluster-address``."""

from __future__ import annotations

import time

import click

from cyme.base.text.words import listed
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.options import OUTPUT, YES, command, option
from cyme.cli.printing import print_data
from cyme.cli.session import MANY, CommandSession
from cyme.client.errors import ConnectionFailed, Timeout
from cyme.client.pinning import pinned
from cyme.client.replies.cluster import AddressInfo, RotationInfo, RotationPlanInfo
from cyme.errors import Unavailable

#: The cluster has this long to find out which branches run, in seconds.
SETTLING_TIMEOUT_S = 90.0
_SETTLING_POLL_S = 1.0


@command(
    "rotate-secret",
    "Change the cluster's secret while all branches and workers run. Logins and tokens stay valid, "
    "and join tokens end. A machine that has left or is down is shut out until it joins again. If "
    "the command is interrupted, run it again.",
    """
    cyme rotate-secret --dry-run                names the branches that it would shut out
    cyme rotate-secret --yes
    """,
)
@option("--dry-run", "Only show what would happen.")
@YES
@OUTPUT
def rotate_secret(session: CommandSession, dry_run: bool) -> Exit:
    done = _rotated(session, dry_run=dry_run)
    if session.given.output is not None:
        print_data(session, done)
    elif isinstance(done, RotationPlanInfo):
        session.out(f"Would {_described(done)}.")
    else:
        _report(session, done)
    return Exit.PARTLY if isinstance(done, RotationInfo) and done.unconfirmed else Exit.OK


def _rotated(session: CommandSession, *, dry_run: bool) -> RotationPlanInfo | RotationInfo:
    """Rotate, and wait while the cluster finds out whether a silent branch runs."""
    membership = session.client.membership
    waited_s = 0.0
    accepted = ""
    shown = ""
    while True:
        began = time.monotonic()
        try:
            plan = membership.plan_rotation()
            if dry_run:
                return plan
            if (action := _described(plan)) != accepted:
                session.confirm(action[0].upper() + action[1:], MANY)
                accepted = action
                began = time.monotonic()
            session.learn_branches()  # a repetition needs another branch if this one dies
            return membership.rotate_secret(shut_out=plan.shut_out)
        except Unavailable as exc:
            time.sleep(_SETTLING_POLL_S)
            waited_s += time.monotonic() - began
            if waited_s > SETTLING_TIMEOUT_S:
                raise
            if exc.detail != shown:
                session.info(f"{exc.detail} Waiting.")
                shown = exc.detail
        except (ConnectionFailed, Timeout):
            if accepted:
                session.warn("The secret may or may not have changed. Run the command again.")
            raise


def _described(plan: RotationPlanInfo) -> str:
    parts = [f"change the secret of {', '.join(plan.branches)}"]
    if plan.shut_out:
        parts.append(f"shut out {', '.join(plan.shut_out)}")
    if plan.join_tokens:
        parts.append(f"end the join tokens ({', '.join(plan.join_tokens)})")
    return "; ".join(parts)


def _report(session: CommandSession, done: RotationInfo) -> None:
    session.out(f"The cluster has a new secret, on {listed(done.branches)}.")
    if done.unconfirmed:
        session.warn(
            f"There is no answer from {listed(done.unconfirmed)}. Such a branch has the new "
            "secret, and accepts the old one until it reaches another branch."
        )
    if done.shut_out:
        session.out(f"Shut out until they join again: {', '.join(done.shut_out)}.")
    if done.join_tokens:
        session.out(f"These join tokens have ended: {', '.join(done.join_tokens)}.")
    for branch, file in sorted(done.stale_files.items()):
        session.warn(
            f"{file} on {branch} keeps the old secret. The branch uses cluster.secret in its "
            "directory. Copy that to where new machines get their secret."
        )
    session.info("To get a new join line: cyme invite --machine")
    session.info("Earlier backups have the old secret. Make a new one: cyme backup FILE")
    session.info(
        "Logins follow by themselves. Replace other copies of authority.pem: an old one still "
        "trusts machines with the old secret, and Prometheus may refuse it."
    )


@command(
    "cluster-address",
    "Show or set the lasting address of the cluster: a name in DNS, or a TCP load balancer, that "
    "leads to the API of its branches. Certificates, invitations and logins use it, and branches "
    "find each other through it.",
    """
    cyme cluster-address
    cyme cluster-address cyme.example.com       with the port of the API
    cyme cluster-address balancer.example.com:443
    """,
)
@click.argument("address", metavar="[NAME[:PORT]]", required=False)
@option("--unset", "Remove the address.")
@OUTPUT
def cluster_address(session: CommandSession, address: str | None, unset: bool) -> None:
    if unset and address is not None:
        raise BadUsage("Give an address or --unset, not both.")
    if address is not None:
        shown = set_address(session, address)
    else:
        membership = session.client.membership
        shown = membership.set_address(None) if unset else membership.address()
    if session.given.output is not None:
        print_data(session, shown)
    elif shown.address is None:
        session.info("The cluster has no lasting address.")
    else:
        session.out(shown.address)


def set_address(session: CommandSession, address: str) -> AddressInfo:
    """Set the lasting address, and warn if it does not work yet."""
    membership = session.client.membership
    made = membership.set_address(address)
    if made.unconfirmed:
        session.warn(f"The address has not reached {listed(made.unconfirmed)} yet.")
    fingerprint = membership.authority().fingerprint
    try:
        with pinned([f"https://{made.address}"], fingerprint):
            pass
    except ConnectionFailed:
        session.warn(
            f"{made.address} is stored, but does not lead from this computer to the cluster. "
            "Check the name and the port. A load balancer must pass TCP on, and not end TLS."
        )
    return made
