"""Finds the directory in which an earlier start has watched the same workers.

Laws:

* a directory that the user has named is used as it is;
* the search only reads, and no directory is moved or deleted;
* the application is loaded first, because only it knows its broker, and it is loaded only once.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import Struct

from cyme.base.clock import Clock
from cyme.branch.default_broker import LAST_RESORT
from cyme.branch.history.identities import (
    read_directory,
    read_identity,
    with_application,
    write_identity,
)
from cyme.branch.settings import Loaded, Settings, take_default_directory
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.branch.watched import load_failure, read_application
from cyme.brokers.keys import broker_key
from cyme.brokers.tasks.kept_application import KeptApplication
from cyme.errors import StorageUnavailable, WorkerStartFailed
from cyme.models.application import application_of
from cyme.models.broker import PLAIN
from cyme.models.names import WATCHED_APP
from cyme.models.records import Broker
from cyme.models.worker_spec import command_name
from cyme.store.records import RecordStore
from cyme.store.watch_directories import (
    DefaultDirectory,
    WatchDirectory,
    WatchIdentity,
    fitting,
    free_name,
    workers_of,
)
from cyme.values import replace

logger = logging.getLogger(__name__)

_COMMIT_TIMEOUT_S: Final = 30.0


class History(Struct, frozen=True, kw_only=True):
    """The chosen directory.

    Attributes:
        earlier: What it was for at its last start; None if it is new.
        answers: What the application has reported, so that it need not be loaded again.
    """

    directory: Path
    identity: WatchIdentity
    earlier: WatchIdentity | None
    answers: Mapping[str, object] | None

    def go_on(self, records: RecordStore, clock: Clock) -> None:
        """Prepare the directory for this start, which must have locked it."""
        identity = self.identity
        earlier = self.earlier or read_identity(self.directory) or identity  # from a store
        if earlier.is_by_url != identity.is_by_url:
            _forget_options(records, clock, identity.app)
        if identity.is_by_url:  # another application must still get a directory of its own
            identity = replace(earlier, broker=identity.broker, is_by_url=True)
        try:
            write_identity(self.directory, identity)
        except OSError as exc:
            detail = f"{self.directory} cannot be written: {exc.strerror}."
            raise StorageUnavailable.of(exc, detail) from exc


def find_history(
    loaded: Loaded, kept: KeptApplication | None, lifetimes: ShutdownStack
) -> tuple[Loaded, History | None]:
    """Return the settings with the directory of this watch, and that directory if it was chosen."""
    settings = loaded.settings
    default = take_default_directory()
    if default is None or settings.instance_dir != Path(default.path):
        return loaded, None
    own = settings.instance_dir
    wanted = _by_options(settings, default)
    url = settings.broker
    answers = None
    if name := settings.watch_app or settings.watch_command:
        read = partial(read_application, settings, kept)
        try:
            answers = lifetimes.step(f"loading {command_name(name)}", read)
        except WorkerStartFailed as exc:
            # Its last directory may have the settings of an earlier load.
            if (last := _last_used(own, wanted, name)) is None:
                raise load_failure(exc) from exc
            return _moved(loaded, last, wanted.app), None
        application = application_of(answers)
        url = url or application.broker_url or LAST_RESORT.url
        wanted = with_application(wanted, name, application, str(Path.cwd()))
    wanted = replace(wanted, broker=broker_key(Broker(url or "")))
    fits = fitting(_directories(own, wanted, url), wanted, own.name)
    if default.has_default_app and not fits:  # a shell's default app must not hide a history
        unnamed = replace(wanted, app=WATCHED_APP)
        if fits := fitting(_directories(own, unnamed, url), unnamed, own.name):
            stays = "The app stays %s, which has a history. -a %s begins anew."
            logger.warning(stays, WATCHED_APP, wanted.app)
            wanted = unnamed
    if len(fits) > 1:
        _name_all([own.with_name(each.name) for each in fits])
    directory = own.with_name(fits[0].name if fits else _new_name(own, wanted, url))
    earlier = fits[0].identity if fits else None
    history = History(directory=directory, identity=wanted, earlier=earlier, answers=answers)
    return _moved(loaded, directory, wanted.app), history


def watched_workers(settings: Settings, kept: KeptApplication | None, found: History | None) -> str:
    """Return the broker and the key prefix of the watched workers, as a text without a secret."""
    if found is not None:
        return workers_of(found.identity)
    identity = _by_options(settings, DefaultDirectory(path=""))
    url = settings.broker
    if name := settings.watch_app or settings.watch_command:
        try:
            application = application_of(read_application(settings, kept))
        except WorkerStartFailed as exc:
            raise load_failure(exc) from exc
        url = url or application.broker_url
        identity = with_application(identity, name, application, "")
    return workers_of(replace(identity, broker=broker_key(Broker(url or LAST_RESORT.url))))


def _by_options(settings: Settings, default: DefaultDirectory) -> WatchIdentity:
    return WatchIdentity(
        app=settings.watch_name or WATCHED_APP,
        broker="",
        key_prefix=settings.watch_key_prefix or "",
        control_exchange=settings.watch_control_exchange or PLAIN.control_exchange,
        event_exchange=settings.watch_event_exchange or PLAIN.event_exchange,
        port=default.port,
    )


def _neighbours(own: Path) -> list[Path]:
    """Return the directories that the same command has made beside one."""
    with suppress(OSError):  # opening the directory reports that
        return sorted(own.parent.glob(f"{own.name.partition('-')[0]}-*"))
    return []


def _directories(own: Path, wanted: WatchIdentity, url: str | None) -> list[WatchDirectory]:
    return list(filter(None, (read_directory(each, wanted, url) for each in _neighbours(own))))


def _new_name(own: Path, wanted: WatchIdentity, url: str | None) -> str:
    taken = {each.name for each in _neighbours(own)}
    if read_directory(own, wanted, url) is None:  # nothing shows that it is for other workers
        taken.discard(own.name)
    return free_name(own.name, wanted, taken)


def _last_used(own: Path, wanted: WatchIdentity, application: str) -> Path | None:
    place = wanted.app, wanted.port, command_name(application), str(Path.cwd())
    starts = [
        (each.started_at, each.name)
        for each in _directories(own, wanted, None)
        if ((known := each.identity).app, known.port, known.application, known.workdir) == place
    ]
    return own.with_name(max(starts)[1]) if starts else None


def _name_all(directories: Sequence[Path]) -> None:
    chosen, *others = directories
    logger.warning(
        "Several directories have a history of these workers. The watch goes on with %s. To use "
        "another, add '-- -D DIRECTORY' or set CYME_INSTANCE_DIR: %s",
        chosen,
        ", ".join(map(str, others)),
    )


def _moved(loaded: Loaded, directory: Path, app: str) -> Loaded:
    """A directory keeps its cluster, whose name is in the ids of scheduled runs."""
    settings = loaded.settings
    is_default = settings.cluster == settings.instance_dir.name
    cluster = directory.name if is_default else settings.cluster
    settings = replace(settings, instance_dir=directory, cluster=cluster, watch_name=app)
    return replace(loaded, settings=settings)


def _forget_options(records: RecordStore, clock: Clock, name: str) -> None:
    """Remove the parameters that the last start gave to the app, and that this one does not set."""
    if (app := records.app(name)) is None:
        return
    spec = replace(app.spec, celery_app=None, worker_command=None, workdir=None, python=None)
    changed = replace(
        app,
        spec=replace(spec, extra_config=None),
        stamp=records.next_stamp(),
        version=app.version + 1,
        updated_at=clock.wall(),
    )
    records.commit([changed], _COMMIT_TIMEOUT_S)
