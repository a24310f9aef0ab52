"""Builds the use cases of placement, joining and the cluster's secret."""

from __future__ import annotations

from cyme.api.service.areas import Areas
from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.parts import Parts
from cyme.hosting.joining.cluster_address import ClusterAddress
from cyme.hosting.joining.use_cases import Joining
from cyme.hosting.placement.draining import Draining
from cyme.hosting.placement.lending import Lending
from cyme.hosting.placement.moves import Moves
from cyme.hosting.placement.partitions import Partitions
from cyme.hosting.rotation.use_cases import Rotation


class MembershipArea:
    def __init__(self, parts: Parts, own: HostingParts, watching: Areas) -> None:
        context = watching.core.context
        branches = watching.controller.branches
        self.moves = Moves(context, branches, parts.supervisor)
        self.draining = Draining(
            context, branches, self.moves, watching.core.background, parts.supervisor
        )
        self.lending = Lending(context, watching.cluster.contacts, self.draining)
        self.partitions = Partitions(context, parts.brokers, parts.inspections, own.unheard)
        self.cluster_address = own.cluster_address or ClusterAddress(None, parts.peers)
        self.joining = Joining(
            context,
            watching.cluster.cluster_tokens,
            own.credentials,
            own.endpoints,
            self.cluster_address,
        )
        self.rotation = Rotation(context, own.secrets, self.joining, self.partitions.parted)

    def remote_targets(self) -> list[object]:
        return [
            self.moves,
            self.draining,
            self.partitions,
            self.cluster_address,
            self.joining,
            self.rotation,
        ]
