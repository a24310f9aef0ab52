"""Makes a backup of the cluster as a stream. It changes nothing, so it can always be repeated."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from cyme.base.formats.backup_format import AUDIT, FILES, PIECE_BYTES, Member
from cyme.base.greenlets.threads import in_thread
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, NotSupported
from cyme.hosting.backups.packer import Packer
from cyme.hosting.backups.volumes import VolumeReader
from cyme.hosting.joining.use_cases import Joining
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.transfer import Transfers
from cyme.models import bundles
from cyme.models.access import Caller, Role, require
from cyme.models.records import App, Instance, Record, Schedule
from cyme.version import __version__
from cyme.watching.audit.use_cases import Audit, packed_entries
from cyme.watching.releases.rules import keeping

logger = logging.getLogger(__name__)

#: The directory of the shipped code, within that of a branch.
ARCHIVES_DIR: Final = f"{bundles.DIRECTORY}/archives"

#: Other branches have this many seconds to offer shipped code that this one lacks.
ARCHIVE_SEARCH_S: Final = 3.0

#: Returns the members that only the wiring can make: some records, the settings and the files.
OwnMembers = Callable[[Sequence[Record]], Iterable[Member]]


class Backups(UseCases):
    def __init__(
        self,
        context: Context,
        own_members: OwnMembers | None,
        audit: Audit,
        volumes: VolumeReader,
        joining: Joining,
        blobs: Blobs,
        transfers: Transfers,
    ) -> None:
        super().__init__(context)
        self._own_members = own_members
        self._audit = audit
        self._volumes = volumes
        self._joining = joining
        self._blobs = blobs
        self._transfers = transfers

    def stream(self, *, with_history: bool, caller: Caller) -> Iterator[bytes]:
        """Return the bytes of a backup. A later error ends it so that every reader refuses it."""
        require(caller, Role.ADMIN, "make a backup")
        if self._own_members is None:
            raise NotSupported("Only a running branch makes a backup.")
        self._check_unfenced()
        # No other greenlet runs here, so the records and their code belong to one moment.
        own = self._own_members(list(self._records.records()))
        archives = self._archives()
        description = self._description(with_history=with_history)
        warnings: list[str] = []
        parts = [own, self._code(archives, warnings), self._audit_pages()]
        if with_history:
            parts.append(self._volumes.members(warnings))
        return self._packed(description, (it for part in parts for it in part), warnings)

    def _packed(
        self, description: Mapping[str, object], members: Iterable[Member], warnings: list[str]
    ) -> Iterator[bytes]:
        packer = Packer(self._clock.wall(), in_thread)
        error = None
        yield from packer.first(description)
        try:
            for member in members:
                yield from packer.add(member)
        except (CymeError, OSError) as exc:
            error = str(exc)
            logger.warning("a backup has failed: %s", error)
        yield from packer.last(warnings, error)

    def _description(self, *, with_history: bool) -> Mapping[str, object]:
        try:
            fingerprint = self._joining.credentials().fingerprint
            addresses = self._joining.addresses()
        except CymeError:  # the branch serves no TLS
            fingerprint = ""
            addresses = []
        count = partial(self._records.count, deleted=False)
        return {
            "version": __version__,
            "made_at": self._clock.wall(),
            "branch": self._peers.here,
            "fingerprint": fingerprint,
            "addresses": addresses,
            "apps": count(App),
            "instances": count(Instance),
            "schedules": count(Schedule),
            "has_history": with_history,
        }

    def _archives(self) -> dict[str, str]:
        """Return the digests of the code that workers or rollbacks need, each with its owner."""
        archives: dict[str, str] = {}
        for app in self._records.apps():
            of_name = self._records.releases_of(app.name)
            releases = [each for each in of_name if each.app_created_at == app.created_at]
            kept = keeping.kept(app, releases, self._records.instances_of(app.name))
            for bundle in sorted(kept, key=lambda each: each == app.spec.bundle):
                whose = app.name if bundle == app.spec.bundle else f"a release of {app.name}"
                archives |= dict.fromkeys(filter(None, bundles.parts_of(bundle)), whose)
        return archives

    def _code(self, archives: Mapping[str, str], warnings: list[str]) -> Iterator[Member]:
        for digest, whose in archives.items():
            try:
                self._blobs.discard_if_damaged(digest)
                self._transfers.fetch(digest, patience_s=ARCHIVE_SEARCH_S)
            except BuildFailed:
                warnings.append(
                    f"No branch that answers has the code {digest} of {whose}. It needs a deploy "
                    "after a restore."
                )
                continue
            with self._blobs.path(digest).open("rb") as file:
                pieces = iter(partial(in_thread, partial(file.read, PIECE_BYTES)), b"")
                size = self._blobs.size(digest) or 0
                yield Member(f"{FILES}{ARCHIVES_DIR}/{digest}", size, pieces)

    def _audit_pages(self) -> Iterator[Member]:
        for number, entries in enumerate(self._audit.pages()):
            yield Member.of(f"{AUDIT}{number}", packed_entries(entries))
