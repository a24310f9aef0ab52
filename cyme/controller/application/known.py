"""Tracks the applications that instances run, and which of them fail to load."""

from __future__ import annotations

import operator
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from itertools import chain
from typing import NamedTuple, Protocol

from cyme.base.clock import Clock
from cyme.base.text.urls import password_in
from cyme.controller.application.builds import Builds
from cyme.controller.application.code_digest import code_digest, package_digests
from cyme.controller.application.first_targets import FirstTargets, Noted
from cyme.controller.application.last_good import LastGood, LastGoodCode, User, with_code
from cyme.controller.application.last_good_file import Failure, LastGoodFile
from cyme.controller.application.locations import deployed_targets, has_own_code, with_targets
from cyme.controller.application.released import (
    as_deployed,
    is_held,
    named_spec,
    next_spec,
    revision_of,
    wanted_spec,
)
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import explicit_spec
from cyme.errors import WorkerStartFailed
from cyme.interpreter import homes
from cyme.models.application import Application, ApplicationSource
from cyme.models.latest import Latest
from cyme.models.load_failures import LoadFailure
from cyme.models.records import App, Instance, Record, Release, WorkerSpec
from cyme.store.records import RecordStore
from cyme.values import replace

_SOURCES_MAX = 4096

#: Another branch is asked for its application again after this long, in seconds.
HEARD_S = 60.0
#: Applications for which the time of that question is remembered.
HEARD_MAX = 1024
FAILURES_MAX = 1024
CHECKED_MAX = 16

#: The spec of unchanged records is reused for this many seconds. It depends on directories too.
SPEC_KEPT_S = 10.0
SPECS_MAX = 10_000

#: Returns the spec that an instance, or an app alone, runs with: its own, but with its last
#: good code while the present code has not loaded.
SpecInUse = Callable[[Instance | None, App | None], WorkerSpec]


class LoadedApplications(Protocol):
    """Loads the Celery applications that this machine has."""

    def known(self, source: ApplicationSource) -> Application | None:
        """Return the answers of an application when it was loaded last, None if it never was."""

    def load(self, source: ApplicationSource) -> Application:
        """Return the answers of an application; it is loaded if it changed since it was last.

        Raises:
            WorkerStartFailed: It cannot be loaded; the message explains why.
        """

    def check(self, source: ApplicationSource) -> Application:
        """Do as ``load``, but leave the answers that ``known`` returns as they are."""

    def break_off(self, source: ApplicationSource) -> None:
        """Give up a load that is under way; it fails for all callers that wait for it."""

    def doubt_login(self, url: str | None) -> object:
        """Make the applications that have named a broker's URL load again at their next use."""


class _KeptSpec(NamedTuple):
    spec: WorkerSpec
    records: tuple[object, ...]  # that it was made of
    until: float


class KnownApplications:
    """A ``FindApplication`` that returns the last good answers of the deployed application.

    It is also a ``LoadedApplications`` that notes how each load ends. An application can only be
    loaded where its code is. The answers of other branches are kept here too, because any branch is
    asked for any app and may have to take its instances over.

    Args:
        python: The interpreter of workers for which none was named.
    """

    def __init__(
        self,
        applications: LoadedApplications,
        python: str,
        clock: Clock,
        records: RecordStore,
        file: LastGoodFile | None = None,
    ) -> None:
        self._applications = applications
        self._clock = clock
        self._records = records
        self._file = file
        self._source = lru_cache(_SOURCES_MAX)(partial(source_of, python=python))
        self._code = LastGoodCode(self._source)
        self._failures: Latest[ApplicationSource, Failure] = Latest(FAILURES_MAX)
        self._heard_at: Latest[ApplicationSource, float] = Latest(HEARD_MAX)
        self._specs: Latest[tuple[User, bool], _KeptSpec] = Latest(SPECS_MAX)
        self._checked: Latest[ApplicationSource, Application] = Latest(CHECKED_MAX)
        self._breaks = 0  # how many loads were given up
        self.first_targets = FirstTargets()
        self.builds = Builds()
        self._saved: tuple[int, Mapping[ApplicationSource, Failure], Noted] = (0, {}, {})

    def follow_records(self) -> None:
        """Read the file, and follow the records from now on."""
        if self._file is not None:
            good, failures, noted = self._file.read()
            self.first_targets.noted.update(noted)
            self._failures.update(failures)
            self._code.restore(good)
            for app, name in good:
                if (self._records.instance(name) if name else self._records.app(app)) is None:
                    self._code.forget((app, name))
        self._follow(self._records.apps())
        self._records.listen(lambda records, _here: self._follow(records))

    def save(self) -> None:
        """Write the file if anything changed, or raise ``OSError``."""
        state = self._code.version, dict(self._failures), dict(self.first_targets.noted)
        if self._file is not None and state != self._saved:
            self._file.write(self._code.good, self._failures, state[2])
            self._saved = state

    def _follow(self, records: Iterable[Record]) -> None:
        for record in records:
            if isinstance(record, App):
                self.first_targets.note(record, self._clock.wall())
            if isinstance(record, App | Release):
                app = record.name if isinstance(record, App) else record.app
                self._want((app, ""), None)
                for instance in self._records.instances_of(app):
                    self._want((app, instance.name), instance)
            elif isinstance(record, Instance) and record.deleted:
                self._code.forget((record.app, record.name))
            elif isinstance(record, Instance):
                self._want((record.app, record.name), record)

    def _want(self, user: User, instance: Instance | None) -> None:
        app = self._records.app(user[0])
        desired_spec = wanted_spec(self._records, instance, app)
        source = self._source(desired_spec)
        named = self._source(self._declared(instance, app))
        self._code.want(user, desired_spec, None if source is None else self.known(source))
        self._code.name(user, None if named == source else named)

    # --- answers --------------------------------------------------------------------------------

    def __call__(self, instance: Instance | None, app: App | None) -> Application | None:
        if not any(each is not None and each.spec.application_name for each in (instance, app)):
            return None
        # Several loops ask for every instance of the cluster every few seconds.
        user = app.name if app else "", instance.name if instance else ""
        records = (instance, app, self._records.release(user[0]))
        now = self._clock.monotonic()
        # During a deploy, some callers pass the app's record and others its released settings.
        key = user, app is self._records.app(user[0])
        kept = self._specs.get(key)
        if kept is None or now > kept.until or not all(map(operator.is_, records, kept.records)):
            spec = self._declared(instance, app)
            kept = self._specs[key] = _KeptSpec(spec, records, now + SPEC_KEPT_S)
        return self.of_spec(kept.spec)

    def _declared(self, instance: Instance | None, app: App | None) -> WorkerSpec:
        """Return the spec that the records name, in the deployed directories."""
        return as_deployed(self._records, explicit_spec(instance, app), instance, app)

    def of_spec(self, spec: WorkerSpec) -> Application | None:
        """Return the answers for exactly the code that a spec names."""
        if spec.application_name is None or (source := self._source(spec)) is None:
            return None
        good = self._answering_for(source)
        if good is None:
            # Most options change no answer, and those that are new can be checked at once.
            is_new = spec.arguments and source.options and self.known(source) is None
            return self.of_spec(replace(spec, arguments=None)) if is_new else self.known(source)
        return self.known(self._source(good.spec) or source) or good.application

    def _answering_for(self, source: ApplicationSource) -> LastGood | None:
        good = self._code.answering_for(source)
        if good is None and self.known(source) is None:
            # Without any answers, callers would look for the workers on the default broker.
            return self._code.released_for(source)
        return good

    def spec_in_use(self, instance: Instance | None, app: App | None) -> WorkerSpec:
        """See ``SpecInUse``."""
        desired_spec = wanted_spec(self._records, instance, app)
        good = self._code.fallback(_user(instance, app))
        return desired_spec if good is None else with_code(desired_spec, good.spec)

    def last_good(self, instance: Instance | None, app: App | None) -> LastGood | None:
        spec = self.spec_in_use(instance, app)
        application = self.of_spec(spec)
        if application is None or _user(instance, app) not in self._code.good:
            return None
        return LastGood(spec=with_code(WorkerSpec(), spec), application=application)

    def is_behind(self, instance: Instance | None, app: App | None) -> bool:
        """Return whether earlier code is in use, because the present code has not loaded."""
        return self._code.fallback(_user(instance, app)) is not None

    def is_here(self, spec: WorkerSpec) -> bool:
        source = self._source(spec)
        return source is not None and self.known(source) is not None

    # --- other branches -------------------------------------------------------------------------

    def is_like_its_app(self, instance: Instance) -> bool:
        """Return whether the answers for the app of an instance also serve that instance."""
        return self._code.is_like_its_app((instance.app, instance.name))

    def is_due(self, instance: Instance | None, app: App) -> bool:
        """Return whether other branches should be asked for the application of an instance."""
        desired_spec = wanted_spec(self._records, instance, app)
        source = self._source(desired_spec)
        if source is None:
            return False
        if self.is_behind(instance, app) or _user(instance, app) not in self._code.good:
            return True
        heard_at = self._heard_at.get(source)
        is_old = heard_at is None or self._clock.monotonic() - heard_at > HEARD_S
        return is_old and not self.is_here(desired_spec)

    def hear(self, instance: Instance | None, app: App, good: LastGood) -> None:
        """Note the last good code that another branch has for an instance, or for an app."""
        source = self._source(wanted_spec(self._records, instance, app))
        if source is None:
            return
        good = good.localized(self._records.branch_dir, app.name)
        if self._source(good.spec) not in chain([source], self._sources_elsewhere(instance, app)):
            self._code.adopt(_user(instance, app), good)
            return
        self._heard_at[source] = self._clock.monotonic()
        # Code that loads on another machine may still fail on this one.
        owned = {(each.app, each.name) for each in self._records.instances_owned()}
        for user in self._code.users_of(source):
            if user not in owned:
                self._code.confirm(user, good.application)

    def _sources_elsewhere(
        self, instance: Instance | None, app: App
    ) -> Iterator[ApplicationSource | None]:
        """Yield the sources of the same code on other machines, whose directories may differ."""
        named = named_spec(self._records, instance, app)
        revision = revision_of(self._records, instance, app)
        if revision is not None:
            own = (
                each
                for each in revision.restarted or ()
                if instance and instance.name in each.names
            )
            for each in (*own, *(revision.deployed or ())):
                spec = with_targets(named, each.targets)
                yield self._source(homes.localized(spec, self._records.branch_dir, app.name))

    # --- loading --------------------------------------------------------------------------------

    def known(self, source: ApplicationSource) -> Application | None:
        return self._applications.known(source)

    def load(self, source: ApplicationSource) -> Application:
        application = self._attempt(self._applications.load, source, self._required(source))
        for user in self._code.users_of(source):
            self._code.confirm(user, application)
        return application

    def check(self, source: ApplicationSource) -> Application:
        return self._attempt(self._applications.check, source, self._required(source))

    def break_off(self, source: ApplicationSource) -> None:
        self._breaks += 1
        self._applications.break_off(source)

    def doubt_login(self, url: str | None) -> Sequence[ApplicationSource]:
        """Doubt the answers that name a broker's URL; return the code in use that loads here.

        For code on other machines, their branches are asked again soon.
        """
        self._applications.doubt_login(url)
        here = []
        in_use = {self._source(each.spec): each.application for each in self._code.good.values()}
        for source, heard in in_use.items():
            if source is None:
                continue
            loaded_here = self.known(source)
            application = loaded_here or heard
            if application.broker_url != url or application.is_broker_overridden:
                continue
            if loaded_here is None:
                self._heard_at.pop(source, None)
            else:
                here.append(source)
        return here

    def doubt_password_of(self, spec: WorkerSpec) -> None:
        """Make an application load again at its next use, if it has a password of its own.

        Users restart workers after a rotation, and revoke the old password afterwards. A branch
        that waited for the refusal would miss events, and restart the workers once more.
        """
        source = self._source(spec)
        application = None if source is None else self.known(source)
        if application is None:
            return
        broker = None if application.is_broker_overridden else application.broker
        has_own = broker is not None and broker.password and not broker.has_default_login
        if has_own or (
            spec.result_backend is None and password_in(application.result_backend or "")
        ):
            self._applications.doubt_login(application.broker_url)

    def load_for(self, spec: WorkerSpec) -> None:
        """Load the application of a spec on this machine; raises as ``load``."""
        if (source := self._source(spec)) is not None:
            self.load(source)

    def check_for(self, spec: WorkerSpec) -> Application | None:
        """Try the code of a release, and change no answers; raises as ``load``."""
        source = self._source(spec)
        if source is None:
            return None
        application = self._checked[source] = self._attempt(self._applications.check, source)
        return application

    def checked(self, spec: WorkerSpec) -> Application | None:
        """Return what ``check_for`` has found lately, and load nothing."""
        source = self._source(spec)
        return None if source is None else self._checked.get(source)

    def break_off_for(self, spec: WorkerSpec) -> None:
        if (source := self._source(spec)) is not None:
            self.break_off(source)

    def _attempt(
        self,
        load: Callable[[ApplicationSource], Application],
        source: ApplicationSource,
        required: Collection[str] = (),
    ) -> Application:
        breaks = self._breaks
        try:
            if required:
                self._check_digest(source, required)
            application = load(source)
        except WorkerStartFailed as exc:
            if breaks == self._breaks:  # a load that was given up proves nothing
                before = self._failures.pop(source, None)
                since = self._clock.wall() if before is None else before.since
                self._failures[source] = Failure(exc.detail, since)
            raise
        self._failures.pop(source, None)
        return application

    def _required(self, source: ApplicationSource) -> set[str]:
        """Return the digests that some code must have, as it replaces a missing directory."""
        digests: set[str] = set()
        for name, own in self._code.users_of(source):
            app = self._records.app(name)
            instance = self._records.instance(own)
            revision = revision_of(self._records, instance, app)
            if revision is None or (instance and has_own_code(instance.spec)):
                return set()
            named = named_spec(self._records, instance, app)
            if None not in deployed_targets(named, revision, self._records.branch_id, own).values():
                return set()
            restarted = (each for each in revision.restarted or () if own in each.names)
            digests.update(each.digest for each in (*(revision.deployed or ()), *restarted))
        return digests - {""}

    def _check_digest(self, source: ApplicationSource, required: Collection[str]) -> None:
        if code_digest(package_digests(self._applications.check(source))) not in required:
            raise WorkerStartFailed(
                f"This machine lacks the deployed directory of {source.celery_app!r}, and "
                f"{source.workdir or source.python} has other code. Copy the deployed code here, "
                "or deploy again."
            )

    # --- failures -------------------------------------------------------------------------------

    def has_failed(self, source: ApplicationSource | None) -> bool:
        """Return whether the latest attempt to load some code failed."""
        return source in self._failures

    def is_awaited(self, source: ApplicationSource) -> bool:
        """Return whether an app or instance is behind until some code has loaded."""
        return any(self._code.fallback(user) for user in self._code.users_of(source))

    def source(self, spec: WorkerSpec) -> ApplicationSource | None:
        return self._source(spec)

    def wanted_here(self) -> Mapping[ApplicationSource, Sequence[Instance]]:
        """Return the code that the enabled instances of this branch should run."""
        instances_by_source: dict[ApplicationSource, list[Instance]] = defaultdict(list)
        for instance in self._records.instances_owned():
            spec = next_spec(self._records, instance)
            if spec.is_enabled is not False and (source := self._source(spec)) is not None:
                instances_by_source[source].append(instance)
        return instances_by_source

    def failures(self) -> Sequence[LoadFailure]:
        """Return which applications of this branch's instances do not load."""
        if not self._failures:
            return ()
        names: dict[tuple[str, ApplicationSource, bool], list[str]] = defaultdict(list)
        for source, instances in self.wanted_here().items():
            for each in instances if source in self._failures else ():
                good = self._code.fallback((each.app, each.name))
                has_fallback = good is not None and not self.has_failed(self._source(good.spec))
                has_fallback |= is_held(self._records, each)
                names[each.app, source, has_fallback].append(each.name)
        return [
            LoadFailure(
                app=app,
                branch=self._records.branch_id,
                instances=tuple(sorted(users)),
                celery_app=source.celery_app,
                workdir=source.workdir,
                since=self._failures[source].since,
                error=self._failures[source].error,
                has_fallback=has_fallback,
            )
            for (app, source, has_fallback), users in names.items()
        ]


def _user(instance: Instance | None, app: App | None) -> User:
    if instance is not None:
        return instance.app, instance.name
    return ("" if app is None else app.name), ""
