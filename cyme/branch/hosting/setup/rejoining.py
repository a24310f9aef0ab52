"""The join of a machine that is set up already, and may have missed a change of the secret."""

from __future__ import annotations

import signal
from collections.abc import Sequence

from cyme.base.text.invitations import Invitation
from cyme.branch.hosting.membership.address_file import read_hosts, write_hosts
from cyme.branch.hosting.membership.lookout import ASKED_MAX
from cyme.branch.hosting.setup.admission import ask_to_join
from cyme.branch.hosting.setup.machine import Machine
from cyme.branch.hosting.setup.process import stop
from cyme.client.pinning import fingerprint_of, pinned
from cyme.errors import SettingsError
from cyme.hosting.cluster.keyring import Keyring
from cyme.values import replace


def is_member(machine: Machine, invitation: Invitation) -> bool:
    """Return whether the machine has the secret of a token, or a later one.

    A start script may run the same line at each boot, long after its token has ended.
    """
    return invitation.fingerprint in _fingerprints(machine.keyring())


def rejoin(machine: Machine, invitation: Invitation) -> None:
    """Fetch the current secret of the machine's own cluster. The branch is stopped afterwards."""
    with pinned(invitation.urls, invitation.fingerprint) as branch:
        theirs = set(map(fingerprint_of, branch.earlier))
        common = next((it for it in _fingerprints(machine.keyring()) if it in theirs), None)
        if common is None:
            raise SettingsError(
                "This machine belongs to another cluster. 'cyme-branch leave' takes it out."
            )
        # Anybody can list a certificate. The records go only to a cluster that descends from it.
        with pinned([branch.address.url], common):
            stop(machine.runner, signal.SIGTERM)  # the check needs its ports
        admission = ask_to_join(branch.calls, invitation.secret, machine.settings())
    remember_apis(machine, invitation.addresses)
    machine.keyring().switch(admission.secret)


def remember_apis(machine: Machine, addresses: Sequence[str]) -> None:
    """Have a stopped branch look for its cluster at some addresses too."""
    known = read_hosts(machine.runner.directory)
    apis = tuple(dict.fromkeys((*addresses, *known.apis)))[:ASKED_MAX]
    write_hosts(machine.runner.directory, replace(known, apis=apis))


def _fingerprints(keyring: Keyring) -> list[str]:
    """Return the fingerprints of all authorities that the machine knows, the latest first."""
    return [keyring.fingerprint, *(fingerprint_of(it.earlier) for it in reversed(keyring.chain))]
