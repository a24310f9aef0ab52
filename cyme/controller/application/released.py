"""The settings that an instance is to run with, once its app's latest release is applied."""

from __future__ import annotations

from hashlib import sha256

from cyme.controller.application.locations import deployed_spec
from cyme.controller.application.specs import explicit_spec
from cyme.interpreter import homes
from cyme.models import releases
from cyme.models.application import Application, FindApplication
from cyme.models.records import App, Instance, Release, Revision, WorkerSpec, env_map
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.worker_protocol.other_user import HOME_VARIABLE


def running_app(records: RecordStore, instance: Instance) -> App | None:
    """Return the app of an instance, with the settings that an open deploy has given to it.

    The record of the app gets them only when the deploy is done.
    """
    release = records.release(instance.app)
    is_ahead = release and release.state in releases.OPEN and not release.is_declared
    return records.released_app(instance) if is_ahead else records.app(instance.app)


def applications_in_use(
    records: RecordStore, find_application: FindApplication
) -> list[Application | None]:
    """Return the application of each app that has one, and that of its first worker on trial."""
    applications = []
    for app in records.apps():
        if app.spec.application_name:
            applications.append(find_application(None, app))
        release = records.release(app.name)
        first = release and release.state in releases.OPEN and records.instance(release.first)
        if first and (tried := find_application(first, running_app(records, first))):
            applications.append(tried)
    return applications


def revision_of(
    records: RecordStore, instance: Instance | None, app: App | None
) -> Revision | None:
    """Return the revision of an instance, or of an app alone; None before the first release."""
    release = None if app is None else records.release(app.name)
    if release is None:
        return None
    if instance is None:
        return releases.common_revision(release)
    return releases.revision_for(release, instance.name)


def named_spec(records: RecordStore, instance: Instance | None, app: App | None) -> WorkerSpec:
    """Return the spec of an instance's revision, or of an app alone, with its links."""
    if instance is not None and app is records.app(instance.app):
        app = records.released_app(instance)
    elif instance is not None and app is not None:
        app = releases.released(app, records.release(app.name), instance.name)
    return explicit_spec(instance, app)


def wanted_spec(records: RecordStore, instance: Instance | None, app: App | None) -> WorkerSpec:
    """Return the spec of an instance, or of an app alone, with the directory that it runs from."""
    return as_deployed(records, named_spec(records, instance, app), instance, app)


def as_deployed(
    records: RecordStore, spec: WorkerSpec, instance: Instance | None, app: App | None
) -> WorkerSpec:
    """Return a spec with the deployed directories of an instance or an app in place of links."""
    revision = revision_of(records, instance, app)
    name = instance.app if instance else app.name if app else ""
    return in_revision(records, name, spec, revision, instance.name if instance else "")


def in_revision(
    records: RecordStore, app: str, spec: WorkerSpec, revision: Revision | None, instance: str = ""
) -> WorkerSpec:
    """Return a spec with the directories that a revision and its bundle have on this branch."""
    if revision is not None:
        spec = deployed_spec(spec, revision, records.branch_id, instance)
    return homes.localized(spec, records.branch_dir, app)


def is_held(records: RecordStore, instance: Instance) -> bool:
    """Return whether a release keeps the settings of its app from an instance for now."""
    release = records.release(instance.app)
    return release is not None and releases.is_pending(release, instance.name)


def next_spec(records: RecordStore, instance: Instance) -> WorkerSpec:
    """Return the spec whose code has to load: the wanted one, or the one that is held back."""
    app = records.app(instance.app)
    if is_held(records, instance):
        return as_deployed(records, explicit_spec(instance, app), instance, app)
    return wanted_spec(records, instance, app)


def as_named(spec: WorkerSpec, wanted: WorkerSpec, named: WorkerSpec) -> WorkerSpec:
    """Return a spec with the link that the user named, where a release has replaced that link.

    A worker's digest is made of this spec, so a moved link restarts no worker by itself.
    """
    is_wanted = (spec.workdir, spec.python, spec.env) == (wanted.workdir, wanted.python, wanted.env)
    if spec.bundle or not is_wanted:  # the directory of a bundle is no link
        return spec
    unlinked = replace(spec, workdir=named.workdir, python=named.python, env=named.env)
    return homes.with_home(unlinked, env_map(spec).get(HOME_VARIABLE))  # another user restarts it


def digest_with_code(digest: str, release: Release | None, instance: str) -> str:
    """Return a digest that also changes when a release brings new code in the same location."""
    code = 0 if release is None else releases.revision_for(release, instance).code
    return sha256(f"{digest} {code}".encode()).hexdigest() if code else digest
