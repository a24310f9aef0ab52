"""Builds the use cases of tokens, and of the contact with brokers."""

from __future__ import annotations

from cyme.api.service.controller import ControllerArea
from cyme.api.service.core import Core
from cyme.api.service.parts import Parts
from cyme.watching.reachability.brokers import BrokerContacts
from cyme.watching.tokens.of_branches import BranchTokens
from cyme.watching.tokens.use_cases import ClusterTokens


class ClusterArea:
    def __init__(self, parts: Parts, core: Core, controller: ControllerArea) -> None:
        context = core.context
        self.tokens = BranchTokens(
            context, controller.branches, parts.token_store, parts.cluster_tokens
        )
        self.cluster_tokens = ClusterTokens(context, parts.cluster_tokens, self.tokens)
        self.contacts = BrokerContacts(
            context, parts.brokers, parts.inspections, core.telemetry.collecting
        )

    def remote_targets(self) -> list[object]:
        return [self.tokens, self.cluster_tokens, self.contacts]
