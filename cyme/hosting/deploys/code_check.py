"""Loads the code of a release on this branch, and finds what it has lost or changed."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from msgspec import Struct, field

from cyme.brokers.keys import shares_queues
from cyme.brokers.monitors import Brokers
from cyme.controller.application.code_digest import code_digest, package_digests
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.locations import (
    deployed_targets,
    has_own_code,
    named_directories,
)
from cyme.controller.application.released import in_revision
from cyme.controller.application.specs import broker_of
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError
from cyme.hosting.shipping.lost_data import LostData
from cyme.models import releases
from cyme.models.application import Application, ApplicationSource
from cyme.models.parameters import check_options
from cyme.models.records import (
    App,
    Broker,
    Release,
    ReleaseKind,
    Revision,
    WorkerSpec,
)
from cyme.models.worker_options import suggestion
from cyme.values import replace
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.releases.groups import loading
from cyme.watching.releases.rules.changes import Changes, between
from cyme.watching.releases.rules.fleet import CodeCheck
from cyme.watching.releases.rules.periodic_tasks import unsent_entries
from cyme.watching.releases.rules.report import named
from cyme.watching.releases.writer import without_secrets
from cyme.worker_protocol.built_in_tasks import is_built_in

#: Timeout for a new broker to answer, in seconds.
BROKER_TIMEOUT_S = 10.0

#: A check lists at most this many lost tasks.
LOST_MAX = 200


class _Loaded(Struct, kw_only=True):
    """What a check has loaded so far, for all own settings of the instances."""

    targets: dict[str, str] = field(default_factory=dict)  # by link
    packages: dict[tuple[str, str], str] = field(default_factory=dict)  # by directory and name
    digest: str = ""
    changes: Changes = field(default_factory=Changes)
    old_tasks: set[str] = field(default_factory=set)
    new_tasks: set[str] = field(default_factory=set)
    added_tasks: set[str] = field(default_factory=set)
    removed_tasks: set[str] = field(default_factory=set)
    lost_arguments: set[tuple[str, str]] = field(default_factory=set)
    lost_data: str = ""


class CodeChecker(UseCases):
    def __init__(
        self,
        context: Context,
        limits: AppLimits,
        brokers: Brokers,
        machine: Machine,
        known_applications: KnownApplications,
        lost_data: LostData,
    ) -> None:
        super().__init__(context)
        self._limits = limits
        self._brokers = brokers
        self._machine = machine
        self._known_applications = known_applications
        self._lost_data = lost_data

    def check(self, app: App, release: Release) -> tuple[CodeCheck, ApplicationSource | None]:
        """Return the check of a release, and the code that does not load if there is any."""
        loaded = _Loaded()
        for own in self.specs(app, release):
            spec = own.over(release.after.spec)
            deployed = deployed_targets(spec, release.after, self._peers.here)
            loaded.targets.update(self._machine.targets_of(spec))
            loaded.targets.update({link: to for link, to in deployed.items() if to})
            if not releases.affects(release, own):
                continue

            old = replace(app, spec=own.over(release.before.spec))
            earlier = self._earlier(old, release, own)
            try:
                application = self._try_out(old, release, own) or Application()
                digests = package_digests(application)
                is_directory_gone = None in deployed.values()
                if release.kind is ReleaseKind.ROLLBACK and is_directory_gone:
                    _check_restored(release.after, deployed, code_digest(digests))
            except CymeError as exc:
                return self._failed(release, own, exc)

            directory = _directory_of(spec)
            loaded.packages |= {(directory, name): each for name, each in digests.items()}
            if not has_own_code(own):  # only the app's own code speaks for the release
                loaded.digest = loaded.digest or code_digest(digests)
                new_spec = self.new_spec(release, own)
                loaded.changes = self._changes(old, new_spec, earlier, application)
            if _minds_data(release) and not loaded.lost_data:
                loaded.lost_data = self._lost_data.objection(
                    old.name, old.spec, spec, earlier, application
                )
            loaded.old_tasks.update(earlier.tasks)
            loaded.new_tasks.update(application.tasks)
            if earlier.tasks and application.tasks:  # otherwise one of them is not known
                loaded.added_tasks |= set(application.tasks) - set(earlier.tasks)
                loaded.removed_tasks |= set(earlier.tasks) - set(application.tasks)
            loaded.lost_arguments.update(self._lost_arguments(app, application))
        return self._passed(app, loaded), None

    def _failed(
        self, release: Release, own: WorkerSpec, error: CymeError
    ) -> tuple[CodeCheck, ApplicationSource | None]:
        source = self._known_applications.source(self.new_spec(release, own))
        check = CodeCheck(has_ended=True, error=without_secrets(error.detail, release))
        return check, source if self._known_applications.has_failed(source) else None

    def _passed(self, app: App, loaded: _Loaded) -> CodeCheck:
        lost_tasks: set[str] = set()
        if loaded.new_tasks:  # otherwise no application was loaded, and nothing can be compared
            lost_tasks = (loaded.old_tasks | self._named(app)) - loaded.new_tasks
        return CodeCheck(
            has_ended=True,
            targets=tuple(sorted(loaded.targets.items())),
            digest=loaded.digest,
            packages=tuple((*key, each) for key, each in loaded.packages.items()),
            lost_tasks=tuple(sorted(lost_tasks)[:LOST_MAX]),
            lost_arguments=tuple(sorted(loaded.lost_arguments)),
            changes=loaded.changes,
            lost_data=loaded.lost_data,
            added_tasks=tuple(sorted(loaded.added_tasks)[: releases.TASK_NAMES_MAX]),
            removed_tasks=tuple(sorted(loaded.removed_tasks)[: releases.TASK_NAMES_MAX]),
        )

    def specs(self, app: App, release: Release) -> frozenset[WorkerSpec]:
        """Return the own settings of the instances for which this branch loads a release."""
        every = loading(app, release, self._records.instances_of(app.name))
        return frozenset(every.get(self._peers.here, ()))

    def new_spec(self, release: Release, own: WorkerSpec) -> WorkerSpec:
        """Return the spec of an instance with a release, in the directories of that release."""
        return in_revision(self._records, release.app, own.over(release.after.spec), release.after)

    def _try_out(self, old: App, release: Release, own: WorkerSpec) -> Application | None:
        """Check everything about a worker's start that can be checked without starting it."""
        spec = self.new_spec(release, own)
        if release.kind is not ReleaseKind.CHANGE:
            self._known_applications.doubt_password_of(spec)
        application = self._known_applications.check_for(spec)
        if lacks := self._machine.lacks(spec.python, spec.workdir):
            raise Conflict(lacks)
        check_options(spec, application)
        if release.gate and application and release.gate not in application.tasks:
            slip = suggestion(release.gate, application.tasks)
            raise Conflict(f"it has no task {release.gate!r} to run as the gate{slip}")
        broker = self._broker_with(replace(old, spec=spec), application)
        if broker == self._find.broker_of(old):
            return application
        self._check_one_machine(old, broker)
        if not broker.options.needs_own_serializer:  # an empty poll shows that it answers
            self._brokers.control(broker).poll([], with_limits=False, timeout_s=BROKER_TIMEOUT_S)
        return application

    def _check_one_machine(self, old: App, broker: Broker) -> None:
        """Refuse to move workers of several machines to an embedded broker."""
        if not broker.is_embedded or self._embedded.is_embedded(old):
            return
        owners = {it.owner for it in self._records.instances_of(old.name) if not it.spec.broker}
        if not all(self._peers.share_machine(self._peers.here, each) for each in owners):
            raise Conflict(
                "its workers are on several machines, and an embedded broker serves only one; "
                "name a broker with broker=URL"
            )

    def _broker_with(self, app: App, application: Application | None) -> Broker:
        """Return the broker that an app has if it runs some application."""
        return broker_of(None, app, self._default_broker, lambda *_: application)

    def _earlier(self, old: App, release: Release, own: WorkerSpec) -> Application:
        """Return the application that a release replaces."""
        last_loaded = self._find_application(None, old) or Application()
        spec = in_revision(self._records, release.app, old.spec, release.before)
        if spec == old.spec or self._known_applications.is_here(spec):
            return last_loaded
        if spec == self.new_spec(release, own):
            return last_loaded  # loading that directory now would give the new code
        # Before the first deploy, the last loaded application may be that of the moved link.
        with suppress(CymeError):
            return self._known_applications.check_for(spec) or last_loaded
        return last_loaded

    def _changes(
        self, old: App, spec: WorkerSpec, earlier: Application, application: Application
    ) -> Changes:
        schedules = self._records.schedules_of(old.name)
        unsent = tuple(unsent_entries(old, earlier, application, schedules))[:LOST_MAX]
        changes = replace(between(earlier, application, schedules), unsent=unsent)
        before = self._broker_with(old, earlier)
        after = self._broker_with(replace(old, spec=spec), application)
        if not earlier.tasks or shares_queues(before, after, self._namespace_of):
            return changes
        return replace(changes, brokers=(before.masked_url, after.masked_url))

    def _named(self, app: App) -> set[str]:
        """Return the tasks of schedules and limits. Overwritten files may have had them."""
        if any(each.spec.application_name for each in self._records.instances_of(app.name)):
            return set()  # another application may have them
        names = [each.task for each in self._records.schedules_of(app.name)]
        names += [each.task for each in self._limits.all(app.name)]
        return {name for name in names if not is_built_in(name)}

    def _lost_arguments(self, app: App, application: Application) -> list[tuple[str, str]]:
        """Return the tasks that no longer take the argument by which their limit counts."""
        arguments = dict(application.arguments)
        counted_by = [(each.task, each.per) for each in self._limits.all(app.name) if each.per]
        # A task whose arguments are not known is assumed to have it.
        return [
            (task, per) for task, per in counted_by if per not in arguments.get(task, per).split()
        ]


def _minds_data(release: Release) -> bool:
    return release.kind is ReleaseKind.DEPLOY and releases.LOST_DATA not in (release.waived or ())


def _directory_of(spec: WorkerSpec) -> str:
    """Return the directory that names the code of a spec: its workdir, or else its interpreter."""
    workdirs = named_directories(WorkerSpec(workdir=spec.workdir))
    return next(iter(workdirs), spec.python or "")


def _check_restored(revision: Revision, targets: Mapping[str, str | None], digest: str) -> None:
    """Refuse a link in place of a missing directory, unless it leads to the same code."""
    deployed = revision.deployed or ()
    if digest and any(each.digest == digest for each in deployed):
        return
    links = (pair for each in deployed for pair in each.targets)
    missing = (target for link, target in links if targets.get(link, target) is None)
    raise Conflict(f"its directory {named(missing)} is gone")
