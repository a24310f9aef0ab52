"""The cluster's secret and its lasting address."""

from __future__ import annotations

from collections.abc import Iterable

from cyme.client.calls import Calls
from cyme.client.replies.cluster import (
    AddressInfo,
    AuthorityInfo,
    RotationInfo,
    RotationPlanInfo,
    UrlsInfo,
)

#: A branch answers a rotation within this many seconds.
ROTATION_TIMEOUT_S = 90.0


class Membership:
    """How machines and logins find and recognize the cluster. Changes need the role admin."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def contacts(self) -> UrlsInfo:
        """Return the ``urls`` of the cluster, and the certificate of its ``authority``."""
        return self._calls.read(UrlsInfo, "GET", "/cluster/urls/")

    def authority(self) -> AuthorityInfo:
        """Return the authority's ``certificate`` and ``fingerprint``, and the ``earlier`` ones."""
        return self._calls.read(AuthorityInfo, "GET", "/cluster/authority/")

    def address(self) -> AddressInfo:
        """Return the lasting ``address``, which may be None, and the ``unconfirmed`` branches."""
        return self._calls.read(AddressInfo, "GET", "/cluster/address/")

    def set_address(self, address: str | None) -> AddressInfo:
        """Set the lasting address, ``NAME[:PORT]``, or remove it; answers as ``address`` does."""
        if address is None:
            return self._calls.read(AddressInfo, "DELETE", "/cluster/address/")
        return self._calls.read(
            AddressInfo, "PUT", "/cluster/address/", members={"address": address}
        )

    def plan_rotation(self) -> RotationPlanInfo:
        """Return the ``branches`` that would get a new secret, and those it would ``shut_out``."""
        return self._calls.read(RotationPlanInfo, "GET", "/cluster/rotation/")

    def rotate_secret(self, *, shut_out: Iterable[str] = ()) -> RotationInfo:
        """Change the secret. After ``Unavailable`` or a lost answer, call this again.

        Args:
            shut_out: The absent branches. The call raises ``Conflict`` if there is another one.
        """
        members = {"shut_out": list(shut_out)}
        return self._calls.read(
            RotationInfo,
            "POST",
            "/cluster/rotation/",
            members=members,
            timeout_s=ROTATION_TIMEOUT_S,
        )
