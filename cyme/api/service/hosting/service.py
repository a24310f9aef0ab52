"""The use cases of the hosting half, with one object for each noun."""

from __future__ import annotations

from cyme.api.service.areas import Areas
from cyme.api.service.hosting.adoption import AdoptionArea
from cyme.api.service.hosting.deploys import DeployArea
from cyme.api.service.hosting.membership import MembershipArea
from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.hosting.shipping import ShippingArea
from cyme.api.service.parts import Parts


class HostingService:
    """Builds its areas on those of the watching half, and offers their use cases by name."""

    def __init__(self, parts: Parts, own: HostingParts, watching: Areas) -> None:
        membership = MembershipArea(parts, own, watching)
        self.shipping = ShippingArea(parts, own, watching, membership)
        deploys = DeployArea(parts, watching, membership, self.shipping)
        adoption = AdoptionArea(parts, own, watching)
        self.areas = (membership, self.shipping, deploys, adoption)

        self.cluster_address = membership.cluster_address
        self.draining = membership.draining
        self.joining = membership.joining
        self.lending = membership.lending
        self.moves = membership.moves
        self.partitions = membership.partitions
        self.rotation = membership.rotation

        self.backups = self.shipping.backups
        self.builder = self.shipping.builder
        self.bundles = self.shipping.bundles
        self.commands = self.shipping.commands
        self.plans = self.shipping.plans

        self.links = deploys.links
        self.release_checks = deploys.release_checks
        self.release_driver = deploys.release_driver
        self.releases = deploys.releases
        self.restarts = deploys.restarts

        self.adoptions = adoption.adoptions
        self.twins = adoption.twins

    def remote_targets(self) -> list[object]:
        return [each for area in self.areas for each in area.remote_targets()]

    def stop(self, timeout_s: float) -> None:
        self.draining.stop()
        self.shipping.stop(timeout_s)
