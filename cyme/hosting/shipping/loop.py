"""Prepares the bundles that this branch may need, and removes those that it does not."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from math import inf

import gevent
from gevent.lock import BoundedSemaphore
from msgspec import Struct

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.base.text.import_errors import missing_module
from cyme.base.text.sizes import rounded_size
from cyme.base.text.words import listed
from cyme.controller.application.builds import build_name
from cyme.controller.application.known import KnownApplications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, WorkerStartFailed
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.dependencies import offers
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.locks import Lock
from cyme.hosting.shipping.programs import BuildFailed, failure_of
from cyme.hosting.shipping.transfer import Transfers
from cyme.models import bundles
from cyme.models.bundles import Build, StepState
from cyme.models.latest import Latest
from cyme.models.records import App, Instance, Record, Release, WorkerSpec
from cyme.peers.remote import remote
from cyme.watching.releases.rules import keeping

logger = logging.getLogger(__name__)

BUNDLE_UPKEEP_PERIOD_S = timer_s(10.0)
BUILDS_MAX = 2

#: The first and the longest pause after a failed build, in seconds. It doubles.
RETRY_S_MIN = 10.0
RETRY_S_MAX = 600.0

#: A report waits this many seconds for a build, so that a quick one needs one round.
QUICK_BUILD_WAIT_S = 0.5
DETAIL_CHARS_MAX = 300

#: This many bundles of plans stay for their releases, each for this many seconds.
AHEAD_MAX = 16
AHEAD_KEPT_S = 600.0


class _Attempt(Struct, kw_only=True):
    """The latest attempt to prepare a bundle."""

    bundle: str
    build: Build
    release: float | None  # when the app's latest release was created
    pause_s: float
    retry_at: float = inf
    greenlet: gevent.Greenlet = None


class Builder(UseCases):
    def __init__(
        self,
        context: Context,
        blobs: Blobs,
        transfers: Transfers,
        directories: BundleDirectories,
        known: KnownApplications,
    ) -> None:
        super().__init__(context)
        self._blobs = blobs
        self._transfers = transfers
        self._directories = directories
        self._known = known
        self._attempts: dict[str, _Attempt] = {}  # by the name of the build
        self._ahead_until: Latest[str, float] = Latest(AHEAD_MAX)
        self._turns = BoundedSemaphore(BUILDS_MAX)
        self._loop = PeriodicTask(
            self.step, period_s=BUNDLE_UPKEEP_PERIOD_S, is_due=True, what="keeping bundles"
        )

    def start(self) -> None:
        for directories in self._directories.of_all_users():
            directories.recover()
        self._records.listen(self._on_records)
        self._loop.start()

    def stop(self, timeout_s: float) -> None:
        self._loop.stop(timeout_s)
        gevent.killall([each.greenlet for each in self._attempts.values()], timeout=timeout_s)

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        specs = [each.spec for each in records if isinstance(each, App | Instance)]
        specs += [each.after.spec for each in records if isinstance(each, Release)]
        if any(each.bundle for each in specs):
            self._loop.wake()

    @remote(writes=False)
    def build_here(self, app: App, release: Release) -> Build:
        """Prepare the bundle of a release, and report how far that is."""
        self._owners.merge([app, release])
        if fault := self._records.storage_fault():
            return Build(self._peers.here, StepState.FAILED, f"it cannot store a release: {fault}")
        if not self._loop.is_running:
            return Build(self._peers.here)
        attempt = self._prepare(app, release.after.spec)
        attempt.greenlet.join(QUICK_BUILD_WAIT_S)
        is_running = release.before.spec.bundle == release.after.spec.bundle
        if is_running and attempt.build.state == StepState.DONE:
            return attempt.build._replace(detail="")  # its note was about the bundle before it
        return attempt.build

    def build_ahead(self, app: App) -> Build:
        """Build the bundle of an app that no record has yet, and wait for the outcome."""
        name = self._name(app, app.spec)
        self._ahead_until[name] = inf
        try:
            if last := self._attempts.get(name):
                last.retry_at = 0.0  # its variables may be corrected now
            attempt = self._prepare(app, app.spec)
            attempt.greenlet.join()  # each step of a build has its timeout
        finally:
            self._ahead_until[name] = time.monotonic() + AHEAD_KEPT_S
        return attempt.build

    def step(self) -> None:
        here = self._peers.info(self._peers.here)
        needed = set[str]()
        if here is None or not self._members.is_unfenced():
            return
        for app in self._records.apps():
            instances = self._records.instances_of(app.name)
            for spec in keeping.needed(app, self._releases(app), instances):
                needed.add(self._name(app, spec))
                if keeping.could_run(here, spec, instances):
                    self._prepare(app, spec)
        needed.update(it for it, until in self._ahead_until.items() if until > time.monotonic())
        for name in self._attempts.keys() - needed:
            self._attempts.pop(name).greenlet.kill(block=False)
            self._known.builds.forget(name)
        if self._directories.root.exists():
            try:
                self._remove_unused()
            except OSError as exc:
                logger.warning("old bundles stay for now: %s", exc)

    def with_advice(self, error: str, bundle: str | None) -> str:
        """Return an error, with the extra or the group that has the module that it misses."""
        _, digest = bundles.parts_of(bundle or "")
        if not digest or not missing_module(error):
            return error
        try:
            self._transfers.fetch(digest, patience_s=0.0)
            lock = Lock.read(self._blobs.path(digest))
        except (CymeError, OSError):
            return error
        advice = offers.advice(error, lock.other_extras, lock.other_groups)
        return error if advice in error else f"{error.rstrip('.')}. {advice}"

    def failed_builds(self) -> Iterator[tuple[str, str]]:
        """Yield the apps that cannot be taken over, and why. An instance here reports its own."""
        here = self._peers.info(self._peers.here)
        for app in self._records.apps():
            if here is None or not (fault := self._known.builds.fault(self._name(app, app.spec))):
                continue
            instances = self._records.instances_of(app.name)
            has_instance = any(each.owner == here.id for each in instances)
            if not has_instance and keeping.could_run(here, app.spec, instances):
                reason = f"branch {here.id} cannot build the code, so no worker can start there"
                yield app.name, f"{reason}: {fault}"

    def _name(self, app: App, spec: WorkerSpec) -> str:
        return build_name(spec.bundle or "", self._directories.of(app.name, spec).home)

    def _releases(self, app: App) -> list[Release]:
        releases = self._records.releases_of(app.name)
        return [each for each in releases if each.app_created_at == app.created_at]

    # --- preparing ------------------------------------------------------------------------------

    def _prepare(self, app: App, spec: WorkerSpec) -> _Attempt:
        """Return the attempt to prepare a bundle, which is new if one is due."""
        name = self._name(app, spec)
        latest = self._records.release(app.name)
        last = self._attempts.get(name)
        release = latest.created_at if latest else None
        if last is not None and not self._is_due(app, spec, last, release):
            return last
        pause_s = min(2 * last.pause_s, RETRY_S_MAX) if last else RETRY_S_MIN
        attempt = _Attempt(
            bundle=str(spec.bundle), build=Build(self._peers.here), release=release, pause_s=pause_s
        )
        attempt.greenlet = gevent.spawn(self._try, app, spec, attempt)
        self._attempts[name] = attempt
        return attempt

    def _is_due(self, app: App, spec: WorkerSpec, last: _Attempt, release: float | None) -> bool:
        if last.build.state == StepState.DONE:
            return not self._directories.of(app.name, spec).is_ready(last.bundle)
        if last.build.state != StepState.FAILED:
            return False
        return (release or 0) > (last.release or 0) or time.monotonic() >= last.retry_at

    def _try(self, app: App, spec: WorkerSpec, attempt: _Attempt) -> None:
        bundle = attempt.bundle
        name = self._name(app, spec)
        note = ""
        try:
            if not self._directories.of(app.name, spec).is_ready(bundle):
                self._build(app, bundle, spec, attempt)
                note = self._note_of_written(app, bundle)
        except (CymeError, OSError) as exc:
            self._fail(app, name, attempt, failure_of(exc))
        except Exception:  # the top of a greenlet; a release must not wait for ever
            logger.exception("building the bundle %s failed", bundle)
            self._fail(app, name, attempt, BuildFailed("internal error; see the branch's log"))
        else:
            attempt.build = Build(self._peers.here, StepState.DONE, note[:DETAIL_CHARS_MAX])
            self._known.builds.note_end(name)
            self._load_again(bundle)

    def _build(self, app: App, bundle: str, spec: WorkerSpec, attempt: _Attempt) -> None:
        here = self._peers.here
        (archive, lock) = bundles.parts_of(bundle)

        def show(received: int, size: int) -> None:
            detail = f"{100 * received // size} % of {rounded_size(size)}"
            attempt.build = Build(here, StepState.FETCHING, detail)

        attempt.build = Build(here, StepState.FETCHING)
        for digest in filter(None, (lock, archive)):
            self._blobs.discard_if_damaged(digest)
            self._transfers.fetch(digest, show)
        attempt.build = Build(here, StepState.WAITING, "other bundles are being built")
        directories = self._directories.of(app.name, spec)
        with self._turns, directories.tools(spec) as tools:
            attempt.build = Build(here, StepState.BUILDING)
            locked = Lock.read(self._blobs.path(lock)) if lock else None
            directories.build(bundle, self._blobs.path(archive), locked, tools, spec.python)

    def _fail(self, app: App, name: str, attempt: _Attempt, failure: BuildFailed) -> None:
        detail = failure.detail[:DETAIL_CHARS_MAX]
        attempt.build = Build(self._peers.here, StepState.FAILED, detail, failure.log)
        attempt.retry_at = time.monotonic() + attempt.pause_s
        self._known.builds.note_end(name, detail)
        reason = f"branch {self._peers.here} cannot build the bundle {name}: {detail}"
        logger.warning("%s\n%s", reason, failure.log)
        self._journal.record("app.build-failed", reason, app=app.name)

    def _note_of_written(self, app: App, bundle: str) -> str:
        running = app.spec.bundle
        directories = self._directories.of(app.name, app.spec)
        written = directories.written_in(running) if running and running != bundle else []
        if not written:
            return ""
        names = listed([ascii(each) for each in written])
        return f"the new directory lacks what was written into the running one: {names}"

    def _load_again(self, bundle: str) -> None:
        """Load the applications that have failed while this branch lacked their bundle."""
        for source in self._known.wanted_here():
            if bundles.bundle_in(source.workdir or "") == bundle and self._known.has_failed(source):
                with suppress(WorkerStartFailed):  # the code monitor reports it
                    self._known.load(source)

    # --- removing -------------------------------------------------------------------------------

    def _kept(self) -> set[str]:
        kept = {each.bundle for each in self._attempts.values()}
        for app in self._records.apps():
            kept |= keeping.kept(app, self._releases(app), self._records.instances_of(app.name))
        for instance in self._records.instances_owned():  # it may run with its last good code
            spec = self._known.spec_in_use(instance, self._records.app(instance.app))
            kept.update(filter(None, [spec.bundle]))
        return kept

    def _remove_unused(self) -> None:
        for directories in self._directories.of_all_users():
            self._remove_unused_in(directories)
        self._blobs.keep_only({part for each in self._kept() for part in bundles.parts_of(each)})

    def _remove_unused_in(self, directories: BundleDirectories) -> None:
        if unused := directories.names() - self._kept():
            unused -= directories.in_use()
        for bundle in unused:
            if bundle in self._kept():  # a release may have begun meanwhile
                continue
            if written := directories.remove(bundle):
                reason = f"the files that were written into an old bundle are now in {written}"
                logger.warning("%s", reason)
                self._journal.record("branch.files-kept", reason)
        if unused:
            directories.bound_cache()
