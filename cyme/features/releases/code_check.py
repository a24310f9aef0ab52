"""Loads the code of a release on this branch, and finds what it has lost or changed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from cyme.application.code_digest import code_digest, package_digests
from cyme.application.known import KnownApplications
from cyme.application.launch import broker_of
from cyme.application.locations import (
    deployed_targets,
    has_own_code,
    named_directories,
)
from cyme.application.released import in_revision
from cyme.brokers.keys import shares_queues
from cyme.brokers.monitor import Brokers
from cyme.controller.use_cases import UseCases
from cyme.errors import Conflict, CymeError
from cyme.features.limits.use_cases import AppLimits
from cyme.features.releases.groups import loading
from cyme.features.releases.rules.changes import Changes, between
from cyme.features.releases.rules.fleet import CodeCheck
from cyme.features.releases.rules.report import named
from cyme.models import releases
from cyme.models.application import Application, ApplicationSource
from cyme.models.parameters import check_options
from cyme.models.records import (
    App,
    Instance,
    Release,
    ReleaseKind,
    Revision,
    WorkerSpec,
)
from cyme.models.worker_options import suggestion
from cyme.supervisor.interfaces import Machine
from cyme.text.masking import masked_text

#: Timeout for a new broker to answer, in seconds.
BROKER_S = 10.0

#: A check lists at most this many lost tasks.
LOST_MAX = 200

REASON_CHARS_MAX = 4000


class CodeChecker(UseCases):
    _limits: AppLimits
    _brokers: Brokers
    _machine: Machine
    _known: KnownApplications

    def check(self, app: App, release: Release) -> tuple[CodeCheck, ApplicationSource | None]:
        """Return the check of a release, and the code that does not load if there is any."""
        targets: dict[str, str] = {}
        packages: dict[tuple[str, str], str] = {}
        changes = Changes()
        digest, old_tasks, new_tasks, lost_arguments = (
            "",
            set[str](),
            set[str](),
            set[tuple[str, str]](),
        )
        for own in self.specs(app, release):
            spec = own.over(release.after.spec)
            deployed = deployed_targets(spec, release.after, self._peers.here)
            found = dict(self._machine.targets_of(spec)) | {
                link: to for link, to in deployed.items() if to
            }
            targets |= found
            if not releases.affects(release, own):
                continue
            old = replace(app, spec=own.over(release.before.spec))
            earlier = self._earlier(old, release, own)
            try:
                application = self._try_out(old, release, own) or Application()
                digests = package_digests(application)
                if release.kind is ReleaseKind.ROLLBACK and None in deployed.values():
                    _check_restored(release.after, deployed, code_digest(digests))
            except CymeError as exc:
                source = self._known.source(self.new_spec(release, own))
                failed = CodeCheck(has_ended=True, error=without_secrets(exc.detail, release))
                return failed, source if self._known.has_failed(source) else None
            directory = next(
                iter(named_directories(WorkerSpec(workdir=spec.workdir))), spec.python or ""
            )
            packages |= {(directory, name): each for name, each in digests.items()}
            digest = digest or ("" if has_own_code(own) else code_digest(digests))
            if not has_own_code(own):
                changes = self._changes(old, self.new_spec(release, own), earlier, application)
            old_tasks.update(earlier.tasks)
            new_tasks.update(application.tasks)
            lost_arguments.update(self._lost_arguments(app, application))
        check = CodeCheck(
            has_ended=True,
            targets=tuple(sorted(targets.items())),
            digest=digest,
            packages=tuple((*key, each) for key, each in packages.items()),
            lost_tasks=tuple(sorted((old_tasks | self._named(app)) - new_tasks)[:LOST_MAX])
            if new_tasks
            else (),
            lost_arguments=tuple(sorted(lost_arguments)),
            changes=changes,
        )
        return check, None

    def specs(self, app: App, release: Release) -> frozenset[WorkerSpec]:
        """Return the own settings of the instances for which this branch loads a release."""
        every = loading(app, release, self._records.instances_of(app.name))
        return frozenset(every.get(self._peers.here, ()))

    def new_spec(self, release: Release, own: WorkerSpec) -> WorkerSpec:
        """Return the spec of an instance with a release, in the directories of that release."""
        return in_revision(self._records, own.over(release.after.spec), release.after)

    def _try_out(self, old: App, release: Release, own: WorkerSpec) -> Application | None:
        """Check everything about a worker's start that can be checked without starting it."""
        spec = self.new_spec(release, own)
        if release.kind is not ReleaseKind.CHANGE:
            self._known.doubt_password_of(spec)
        application = self._known.check_for(spec)
        if lacks := self._machine.lacks(spec.python, spec.workdir):
            raise Conflict(lacks)
        check_options(spec, application)
        if release.gate and application and release.gate not in application.tasks:
            slip = suggestion(release.gate, application.tasks)
            raise Conflict(f"it has no task {release.gate!r} to run as the gate{slip}")
        broker = broker_of(
            None, replace(old, spec=spec), self._default_broker, lambda *_: application
        )
        if broker != self._find.broker_of(old):
            self._brokers.control(broker).poll([], with_limits=False, timeout_s=BROKER_S)
        return application

    def _earlier(self, old: App, release: Release, own: WorkerSpec) -> Application:
        """Return the application that a release replaces."""
        known = self._find_application(None, old) or Application()
        spec = in_revision(self._records, old.spec, release.before)
        if (
            spec != old.spec
            and not self._known.is_here(spec)
            and spec != self.new_spec(release, own)
        ):
            # Before the first deploy, the known application may be that of the moved link.
            with suppress(CymeError):
                return self._known.check_for(spec) or known
        return known

    def _changes(
        self, old: App, spec: WorkerSpec, earlier: Application, application: Application
    ) -> Changes:
        changes = between(earlier, application, self._records.schedules_of(old.name))
        before = broker_of(None, old, self._default_broker, lambda *_: earlier)
        after = broker_of(
            None, replace(old, spec=spec), self._default_broker, lambda *_: application
        )
        if not earlier.tasks or shares_queues(before, after, self._namespace_of):
            return changes
        return replace(changes, brokers=(before.masked_url, after.masked_url))

    def _named(self, app: App) -> set[str]:
        """Return the tasks of schedules and limits. Overwritten files may have had them."""
        if any(each.spec.application_name for each in self._records.instances_of(app.name)):
            return set()  # another application may have them
        names = [each.task for each in self._records.schedules_of(app.name)]
        names += [each.task for each in self._limits.all(app.name)]
        return {name for name in names if not name.startswith(("celery.", "cyme."))}

    def _lost_arguments(self, app: App, application: Application) -> list[tuple[str, str]]:
        arguments = dict(application.arguments)
        return [
            (limit.task, limit.per)
            for limit in self._limits.all(app.name)
            if limit.per and limit.per not in arguments.get(limit.task, limit.per).split()
        ]


def _check_restored(revision: Revision, targets: Mapping[str, str | None], digest: str) -> None:
    """Refuse a link in place of a missing directory, unless it leads to the same code."""
    deployed = revision.deployed or ()
    if not digest or all(each.digest != digest for each in deployed):
        missing = (
            to for each in deployed for link, to in each.targets if targets.get(link, to) is None
        )
        raise Conflict(f"its directory {named(missing)} is gone")


def without_secrets(text: str, release: Release, instances: Iterable[Instance] = ()) -> str:
    """Mask and shorten an application's text for a reason, which every caller can read."""
    for spec in {release.before.spec, release.after.spec, *(each.spec for each in instances)}:
        text = masked_text(text, spec.secrets)
    return text[:REASON_CHARS_MAX].replace("\0", "").encode(errors="replace").decode()
