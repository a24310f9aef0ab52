"""Builds the use cases of shipped code, plans, one-off commands and backups."""

from __future__ import annotations

from pathlib import Path

from cyme.api.service.areas import Areas
from cyme.api.service.hosting.membership import MembershipArea
from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.parts import Parts
from cyme.hosting.backups.use_cases import Backups
from cyme.hosting.backups.volumes import VolumeReader
from cyme.hosting.planning.facts import OtherApps
from cyme.hosting.planning.use_cases import Plans
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.commands import ReleaseCommands
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.loop import Builder
from cyme.hosting.shipping.lost_data import LostData
from cyme.hosting.shipping.one_off.runner import CommandRunner
from cyme.hosting.shipping.one_off.use_cases import OneOffCommands
from cyme.hosting.shipping.shipments import Shipments
from cyme.hosting.shipping.transfer import Transfers
from cyme.hosting.shipping.use_cases import Bundles
from cyme.models import bundles


class ShippingArea:
    def __init__(
        self, parts: Parts, own: HostingParts, watching: Areas, membership: MembershipArea
    ) -> None:
        context = watching.core.context
        root = Path(parts.records.branch_dir, bundles.DIRECTORY)
        blobs = Blobs(root / "archives")
        directories = BundleDirectories(root.parent, own.interpreter)
        self.lost_data = LostData(directories)
        self.transfers = Transfers(context, blobs)
        self.bundles = Bundles(context, blobs, self.transfers, directories)
        self.volumes = VolumeReader(context, watching.core.telemetry)
        self.backups = Backups(
            context,
            own.backup_members,
            watching.reporting.audit,
            self.volumes,
            membership.joining,
            blobs,
            self.transfers,
        )
        self.builder = Builder(
            context, blobs, self.transfers, directories, parts.known_applications
        )
        self.release_commands = ReleaseCommands(
            context, own.interpreter, directories, parts.known_applications, root / "commands"
        )
        self.command_runner = CommandRunner(
            context, own.interpreter, directories, watching.controller.applications
        )
        self.commands = OneOffCommands(context, self.command_runner)
        self.shipments = Shipments(context, self.builder, self.release_commands)
        self.plans = Plans(
            context,
            watching.controller.judge,
            self.builder,
            OtherApps(context, watching.controller.applications, own.identify_namespaces),
            parts.known_applications,
            parts.brokers,
            parts.gateway,
            watching.controller.applications,
        )

    def remote_targets(self) -> list[object]:
        return [
            self.volumes,
            self.builder,
            self.transfers,
            self.release_commands,
            self.command_runner,
            self.plans,
        ]

    def stop(self, timeout_s: float) -> None:
        self.plans.stop(timeout_s)
        self.bundles.stop(timeout_s)
        self.volumes.stop(timeout_s)
        self.release_commands.stop(timeout_s)
        self.command_runner.stop(timeout_s)
