"""Use cases of shipping: upload an archive, and make a bundle of it."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import gevent
import msgspec
from gevent.pool import Pool
from msgspec import Struct

from cyme.base.formats import archives
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import (
    CymeError,
    InvalidRequest,
    NotFound,
    Overloaded,
    StorageUnavailable,
    TooLarge,
)
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.dependencies.pythons import minor_of
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.locks import Lock
from cyme.hosting.shipping.programs import BuildFailed, failure_of
from cyme.hosting.shipping.resolving import NO_LOCK, Resolver
from cyme.hosting.shipping.transfer import Transfers
from cyme.models import bundles
from cyme.models.access import Caller, Role, require
from cyme.models.bundles import StepState
from cyme.models.changes import spec_with
from cyme.models.latest import Latest
from cyme.models.parameters import check_changes, check_command
from cyme.models.records import WorkerSpec
from cyme.models.requests.bundles import Choices

RESOLUTIONS_MAX = 8
#: A request waits this many seconds for a resolution. The same request then waits again.
RESOLUTION_WAIT_S = 3.0

_PATTERNS_BYTES_MAX = 1024 * 1024
_ACTION = "ship code"
_LOST = (
    "No branch that answers has the app's earlier bundle. So this deploy keeps neither its "
    "versions, nor its --requirements, --extra, --group and --build."
)


class Resolution(Struct, frozen=True, kw_only=True):
    """The making of a bundle. ``file`` and ``python`` are None if it has no environment."""

    state: StepState
    branch: str
    bundle: str | None = None
    file: str | None = None
    python: str | None = None
    detail: str = ""
    log: str = ""
    python_origin: str = ""
    file_reason: str = ""
    extras: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    build: str | None = None
    unused_files: tuple[str, ...] = ()
    unused_extras: tuple[str, ...] = ()
    unused_groups: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


class _Request(Struct, frozen=True):
    app: str
    archive: str
    spec: WorkerSpec  # still with the bundle that the app runs
    choices: Choices


class Bundles(UseCases):
    def __init__(
        self, context: Context, blobs: Blobs, transfers: Transfers, directories: BundleDirectories
    ) -> None:
        super().__init__(context)
        self._blobs = blobs
        self._transfers = transfers
        self._directories = directories
        self._pool = Pool(RESOLUTIONS_MAX)
        self._resolving: Latest[_Request, gevent.Greenlet] = Latest(2 * RESOLUTIONS_MAX)

    def stop(self, timeout_s: float) -> None:
        self._pool.kill(timeout=timeout_s)

    def received(self, archive: str, *, caller: Caller) -> tuple[int, bool]:
        """Return how many bytes of an archive this branch has, and whether those are all."""
        require(caller, Role.ADMIN, _ACTION)
        if received := self._blobs.received(archive):
            self._blobs.reserve(archive)
        return received, self._blobs.size(archive) is not None

    def upload(
        self, archive: str, pieces: Iterable[bytes], *, offset: int, size: int, caller: Caller
    ) -> None:
        require(caller, Role.ADMIN, _ACTION)
        try:
            archives.check_size(size)
            for piece in pieces:
                if offset + len(piece) > size:
                    raise InvalidRequest.of("size", "is less than the content")
                self._blobs.reserve(archive)
                self._blobs.append(archive, offset, piece, size)
                offset += len(piece)
        except archives.BadArchive as exc:
            raise TooLarge(str(exc)) from exc
        except OSError as exc:
            detail = f"Branch {self._peers.here!r} cannot store the archive: {exc.strerror}."
            raise StorageUnavailable.of(exc, detail) from exc

    def included(self, app: str, *, caller: Caller) -> list[str] | None:
        """Return the patterns of the ignored files in an app's archive; None if that is lost."""
        require(caller, Role.ADMIN, _ACTION)
        record = self._records.app(app)
        if record is None or record.spec.bundle is None:
            return []
        archive, _ = bundles.parts_of(record.spec.bundle)
        with suppress(BuildFailed, OSError):
            self._transfers.fetch(archive, patience_s=0.0)
            return _patterns_in(self._blobs.path(archive))
        return None

    def make(
        self,
        app: str,
        archive: str,
        changes: Mapping[str, object],
        choices: Choices,
        *,
        caller: Caller,
    ) -> Resolution:
        """Make the bundle for an app with some changes. The app need not exist yet."""
        _, is_complete = self.received(archive, caller=caller)
        if not is_complete:
            raise NotFound.of("archive", archive, "Upload it to this branch first.")
        check_changes(changes)
        if choices.build:
            check_command("build", choices.build)
        record = self._records.app(app)
        spec = spec_with(record.spec if record else WorkerSpec(), changes)
        request = _Request(app, archive, spec, choices)
        if request not in self._resolving:
            if self._pool.full():
                raise Overloaded(f"This branch makes {RESOLUTIONS_MAX} bundles already. Try again.")
            self._resolving[request] = self._pool.spawn(self._resolve, request)
        resolving = self._resolving[request]
        resolving.join(RESOLUTION_WAIT_S)
        if not resolving.ready():
            return Resolution(state=StepState.RUNNING, branch=self._peers.here)
        self._resolving.pop(request, None)
        resolution: Resolution = resolving.get()
        return resolution

    def _resolve(self, request: _Request) -> Resolution:
        try:
            return self._made(request)
        except (CymeError, OSError) as exc:
            here = self._peers.here
            failure = failure_of(exc)
            return Resolution(
                state=StepState.FAILED, branch=here, detail=failure.detail, log=failure.log
            )

    def _made(self, request: _Request) -> Resolution:
        spec = request.spec
        earlier = self._lock_of(request.spec.bundle)
        self._blobs.discard_if_damaged(request.archive)
        with self._directories.of(request.app, spec).tools(spec) as tools:
            code = tools.unpack(self._blobs.path(request.archive))
            workdir = bundles.subdirectory(spec.workdir)
            resolver = Resolver(tools, code, workdir, request.choices, earlier or NO_LOCK)
            lock = resolver.lock(has_own_python=spec.python is not None)
        digest = "" if lock == NO_LOCK else self._blobs.add(lock.encoded())
        return Resolution(
            state=StepState.DONE,
            branch=self._peers.here,
            bundle=bundles.name_of(request.archive, digest),
            file=lock.file or None,
            python=(minor_of(lock.python) if "," in lock.python else lock.python) or None,
            python_origin=resolver.python_origin,
            file_reason=resolver.file_reason,
            extras=lock.extras,
            groups=lock.groups,
            build=lock.build or None,
            unused_files=resolver.unused_files,
            unused_extras=tuple(lock.other_extras),
            unused_groups=tuple(lock.other_groups),
            warnings=(*resolver.warnings, *([] if earlier else [_LOST])),
        )

    def _lock_of(self, bundle: str | None) -> Lock | None:
        """Return None if the lock is lost."""
        _, digest = bundles.parts_of(bundle or "")
        if not digest:
            return NO_LOCK
        with suppress(BuildFailed):  # a new bundle must be able to replace a lost one
            self._transfers.fetch(digest, patience_s=0.0)
            return Lock.read(self._blobs.path(digest))
        return None


def _patterns_in(archive: Path) -> list[str]:
    """The client writes the patterns first, so the rest of the archive need not be read."""
    with archive.open("rb") as file:
        start = io.BytesIO(file.read(_PATTERNS_BYTES_MAX))
    with suppress(tarfile.TarError, msgspec.DecodeError), tarfile.open(None, "r:", start) as tar:
        first = tar.next()
        if first and first.name == archives.INCLUDED and first.isfile():
            content = start.getvalue()[first.offset_data :][: first.size]
            return msgspec.json.decode(content, type=list[str])
    return []
