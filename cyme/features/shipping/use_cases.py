"""Use cases of shipping: upload an archive, and make a bundle of it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

import gevent
import msgspec
from gevent.pool import Pool

from cyme import archives
from cyme.controller.use_cases import UseCases
from cyme.errors import (
    CymeError,
    InvalidRequest,
    NotFound,
    Overloaded,
    StorageUnavailable,
    TooLarge,
)
from cyme.features.shipping.blobs import Blobs
from cyme.features.shipping.dependencies.reading import read_dependencies, recode_tables
from cyme.features.shipping.directories import BundleDirectories
from cyme.features.shipping.programs import BuildFailed, failure_of
from cyme.features.shipping.tools import Lock, Tools
from cyme.features.shipping.transfer import Transfers
from cyme.greenlets.threads import in_thread
from cyme.latest import Latest
from cyme.models import bundles
from cyme.models.access import Caller, Role, require
from cyme.models.bundles import StepState
from cyme.models.changes import spec_with
from cyme.models.parameters import check_changes
from cyme.models.records import WorkerSpec, env_map

RESOLUTIONS_MAX = 8
#: A request waits this many seconds for a resolution. The same request then waits again.
RESOLUTION_WAIT_S = 3.0

_ACTION = "ship code"


@dataclass(frozen=True, slots=True, kw_only=True)
class Resolution:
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


@dataclass(frozen=True, slots=True)
class _Request:
    archive: str
    spec: WorkerSpec  # still with the bundle that the app runs
    requirements: str | None
    upgrade: bool


class Bundles(UseCases):
    _blobs: Blobs
    _transfers: Transfers
    _directories: BundleDirectories

    def __post_init__(self) -> None:
        super().__post_init__()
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

    def make(
        self,
        app: str,
        archive: str,
        changes: Mapping[str, object],
        *,
        requirements: str | None,
        upgrade: bool,
        caller: Caller,
    ) -> Resolution:
        """Make the bundle for an app with some changes. The app need not exist yet."""
        _, is_complete = self.received(archive, caller=caller)
        if not is_complete:
            raise NotFound.of("archive", archive, "Upload it to this branch first.")
        check_changes(changes)
        record = self._records.app(app)
        spec = spec_with(record.spec if record else WorkerSpec(), changes)
        request = _Request(archive, spec, requirements, upgrade)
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
        done = Resolution(state=StepState.DONE, branch=self._peers.here, bundle=request.archive)
        try:
            self._blobs.discard_if_damaged(request.archive)
            with self._directories.tools(env_map(request.spec)) as tools:
                lock = self._lock(request, tools)
            if lock is None:
                return done
            bundle = bundles.name_of(request.archive, self._blobs.add(msgspec.json.encode(lock)))
        except (CymeError, OSError) as exc:
            failure = failure_of(exc)
            return Resolution(
                state=StepState.FAILED, branch=done.branch, detail=failure.detail, log=failure.log
            )
        return replace(done, bundle=bundle, file=lock.file, python=lock.python)

    def _lock(self, request: _Request, tools: Tools) -> Lock | None:
        """Check the archive, and return its lock; None for an app with its own interpreter."""
        code, spec = tools.unpack(self._blobs.path(request.archive)), request.spec
        if spec.python is not None:
            return None
        earlier, chosen = self._lock_of(spec.bundle), request.requirements
        if chosen is None and earlier and earlier.is_chosen and (code / earlier.file).exists():
            chosen = earlier.file
        workdir = bundles.subdirectory(spec.workdir)
        dependencies = in_thread(lambda: read_dependencies(code, workdir, chosen))
        if request.upgrade:
            earlier = None
        is_unchanged = earlier is not None and earlier.inputs == dependencies.digest
        # Only its build tool knows the dependencies of a package in the archive.
        is_settled = dependencies.is_pinned or not dependencies.has_local
        if is_unchanged and is_settled:
            return earlier
        python = earlier.python if earlier and is_unchanged else dependencies.python
        python = tools.create_environment(python)
        pins = "\n".join(dependencies.requirements)
        if not dependencies.is_pinned:
            recode_tables(code / dependencies.directory)
            pins = tools.resolve(dependencies, code, earlier.pins if earlier else "")
        return Lock(
            file=dependencies.file,
            is_chosen=chosen is not None,
            directory=dependencies.directory,
            format=dependencies.format,
            python=python,
            inputs=dependencies.digest,
            has_local=dependencies.has_local,
            pins=pins,
        )

    def _lock_of(self, bundle: str | None) -> Lock | None:
        _, digest = bundles.parts_of(bundle or "")
        if digest:
            with suppress(BuildFailed):  # a new bundle must be able to replace a lost one
                self._transfers.fetch(digest, patience_s=0.0)
                return Lock.read(self._blobs.path(digest))
        return None
