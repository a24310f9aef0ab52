"""Builds the use cases of shipped code, one-off commands and backups."""

from __future__ import annotations

from pathlib import Path

from cyme.features.backups.use_cases import Backups
from cyme.features.backups.volumes import VolumeReader
from cyme.features.shipping.blobs import Blobs
from cyme.features.shipping.commands import ReleaseCommands
from cyme.features.shipping.directories import BundleDirectories
from cyme.features.shipping.duty import Builder
from cyme.features.shipping.one_off.runner import CommandRunner
from cyme.features.shipping.one_off.use_cases import OneOffCommands
from cyme.features.shipping.shipments import Shipments
from cyme.features.shipping.transfer import Transfers
from cyme.features.shipping.use_cases import Bundles
from cyme.models import bundles
from cyme.service.cluster import ClusterArea
from cyme.service.controller import ControllerArea
from cyme.service.core import Core
from cyme.service.parts import Parts
from cyme.service.reporting import ReportingArea


class ShippingArea:
    def __init__(
        self,
        parts: Parts,
        core: Core,
        controller: ControllerArea,
        reporting: ReportingArea,
        cluster: ClusterArea,
    ) -> None:
        context = core.context
        root = Path(parts.records.branch_dir, bundles.DIRECTORY)
        blobs = Blobs(root / "archives")
        directories = BundleDirectories(root.parent, parts.interpreter)
        self.transfers = Transfers(context, blobs)
        self.bundles = Bundles(context, blobs, self.transfers, directories)
        self.volumes = VolumeReader(context, core.telemetry)
        self.backups = Backups(
            context,
            parts.backup_members,
            reporting.audit,
            self.volumes,
            cluster.joining,
            blobs,
            self.transfers,
        )
        self.builder = Builder(
            context, blobs, self.transfers, directories, parts.known_applications
        )
        self.release_commands = ReleaseCommands(
            context, parts.interpreter, directories, parts.known_applications, root / "commands"
        )
        self.command_runner = CommandRunner(
            context, parts.interpreter, directories, controller.applications
        )
        self.commands = OneOffCommands(context, self.command_runner)
        self.shipments = Shipments(context, self.builder, self.release_commands)

    def remote_targets(self) -> list[object]:
        return [
            self.volumes,
            self.builder,
            self.transfers,
            self.release_commands,
            self.command_runner,
        ]
