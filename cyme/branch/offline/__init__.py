"""Access to a branch through its directory, for ``-L``.

    with open_directory(Path("instances")) as client:
        client.add("foo")

The client is the same in every state of the branch:

* If the branch serves HTTP, the client uses that, with the directory's administrator token.
* If the branch does not run, the client takes its lock, and reads and writes its records with the
  branch's own code. The branch applies them at its next start.
* If the branch runs without HTTP, the client reads a copy of its records, and cannot write.
"""

from __future__ import annotations

import shutil
import sqlite3
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, cast

from cyme.api.app import create_app
from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.parts import Parts
from cyme.base.text.decoding import decoded
from cyme.branch.default_broker import LAST_RESORT
from cyme.branch.directory import (
    BACKUPS_DIR,
    CANCELLED_TASKS_FILE,
    CLUSTER_TOKENS_FILE,
    DATABASE_FILE,
    ID_FILE,
    TOKENS_FILE,
    WORKERS_DIR,
    BranchDirectory,
    database_url,
)
from cyme.branch.in_process import InProcess
from cyme.branch.machine import LocalMachine
from cyme.branch.offline.stand_ins import (
    NoApplications,
    OfflineMembers,
    OfflineQueues,
    OfflineService,
    OfflineSupervisor,
    OnlyOnline,
    unsupported,
)
from cyme.branch.registry import running
from cyme.branch.settings import Settings, read_settings, shared_dir
from cyme.branch.system_clock import SystemClock
from cyme.branch.tokens import TokenFile
from cyme.brokers.embedded.broker import EmbeddedBroker
from cyme.client import Client
from cyme.errors import DatabaseUnusable, DirectoryLocked, DirectoryUnusable
from cyme.hosting.adoption.file import AdoptionFile
from cyme.hosting.supervisor.celery_multi.logs import WorkerLogFiles
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.interpreter.programs import Interpreter
from cyme.models.access import Caller, Role
from cyme.models.application import no_application
from cyme.models.branches import BranchState
from cyme.models.records import BranchId, Broker
from cyme.peers.peers import Peers
from cyme.store.database.store import Database
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.tokens.shared import SharedTokens

CLOSE_TIMEOUT_S = 10.0
RESERVE_TIMEOUT_S = 10.0
COPY_TIMEOUT_S = 10.0


def open_directory(
    directory: Path | None = None,
    *,
    broker: str | None = None,
    ca: str | Path | None = None,
    timeout_s: float = 30.0,
) -> Client:
    """Return a client for the branch of a directory; close it when done.

    Args:
        directory: The branch's directory. The default is that of ``cyme-branch``, which the
            settings file and ``CYME_INSTANCE_DIR`` can set.
        broker: The URL of the broker of new apps, if the branch does not run. The default is the
            broker that the branch would choose.
        ca: The certificates to trust if the branch runs and serves TLS.
        timeout_s: How long a call may take, in seconds.

    Raises:
        DirectoryUnusable: The directory is not a branch's, or its files cannot be used.
        DatabaseUnusable: Its records cannot be read.
        SettingsError: The environment or the settings file has an invalid setting.
    """
    settings = read_settings({}, None).settings
    path = (directory or settings.instance_dir).absolute().resolve()
    if not (path / ID_FILE).is_file():
        raise DirectoryUnusable(
            f"{path} is not the directory of a branch. Name a branch's directory with -D, or "
            "start the branch once to create it."
        )
    for branch in running(shared_dir(settings)):
        if branch.url is not None and Path(branch.directory).resolve() == path:
            return Client(branch.url, token=branch.token, ca=ca or branch.ca, timeout_s=timeout_s)
    with ExitStack() as opened:
        transport = _transport(path, settings, broker, opened)
    # Retries would not help, because no other process works on these records.
    return Client(transport=transport, timeout_s=timeout_s, retries=0)


def _transport(path: Path, settings: Settings, broker: str | None, opened: ExitStack) -> InProcess:
    files = BranchDirectory(path)
    try:
        files.open()
    except DirectoryLocked:
        return _copied(path, settings, opened)
    opened.callback(files.close)
    branch = files.branch_id(None)
    url = settings.database
    if url is None:
        if not (path / DATABASE_FILE).is_file():
            raise DatabaseUnusable(
                f"There is no database in {path}. If the branch keeps its records elsewhere, name "
                "that database with CYME_DB."
            )
        url = database_url(path)
    database = Database(url, branch_id=branch, backup_dir=path / BACKUPS_DIR)
    default = _default_broker(settings, broker)
    return _served(path, branch, database, settings, default, opened, may_write=True)


def _copied(path: Path, settings: Settings, opened: ExitStack) -> InProcess:
    """Return a read-only transport on a copy of the records of a branch without HTTP."""
    file = path / DATABASE_FILE
    if settings.database is not None or not file.is_file():
        raise DirectoryLocked(
            f"The branch in {path} runs without HTTP and keeps its records elsewhere. Start it "
            "with HTTP, or stop it first."
        )
    copies = Path(tempfile.mkdtemp(prefix="cyme-"))
    opened.callback(shutil.rmtree, copies, ignore_errors=True)
    try:
        with (
            closing(
                sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True, timeout=COPY_TIMEOUT_S)
            ) as source,
            closing(sqlite3.connect(copies / DATABASE_FILE)) as copy,
        ):
            source.backup(copy)
    except sqlite3.Error as exc:
        raise DatabaseUnusable(f"The records in {file} cannot be read: {exc}.") from exc
    branch = decoded((path / ID_FILE).read_bytes()).strip()
    database = Database(database_url(copies), branch_id=branch, backup_dir=copies / BACKUPS_DIR)
    return _served(path, branch, database, settings, LAST_RESORT, opened, may_write=False)


def _served(
    path: Path,
    branch: str,
    database: Database,
    settings: Settings,
    default: Broker,
    opened: ExitStack,
    *,
    may_write: bool,
) -> InProcess:
    """Return a transport that serves the API from the records in a database."""
    database.open()
    opened.callback(database.close, CLOSE_TIMEOUT_S)
    clock = SystemClock()
    records = RecordStore(database, clock, branch, str(path))
    records.load()
    # With may_write, this process holds the branch's lock, so the branch does not run.
    workers = CeleryMulti(path / WORKERS_DIR, Interpreter(path, {})) if may_write else None
    supervisor = OfflineSupervisor(workers, records, clock)
    records.listen(supervisor.end_deleted)
    cancelled_tasks = CancelledTasks(path / CANCELLED_TASKS_FILE if may_write else None, clock)
    cancelled_tasks.load()
    nobody: Any = OnlyOnline()
    state = BranchState.LEFT if may_write else BranchState.ALIVE
    members = OfflineMembers(BranchId(branch), settings, state)
    peers = Peers(members, branch)
    own_tokens = TokenFile(path / TOKENS_FILE)
    tokens = SharedTokens(
        path / CLUSTER_TOKENS_FILE, own=own_tokens, members=members, peers=peers, clock=clock
    )
    if may_write:
        tokens.take_pending()
    hosting = HostingParts(
        interpreter=unsupported("ships code"),
        foreign_workers=unsupported("adopts workers"),
        adoption_file=AdoptionFile(),
        identify_namespaces=lambda _brokers: {},
    )
    parts = Parts(
        records=records,
        find_application=no_application,
        namespace_of=str,  # no broker is asked, so each key is its own namespace
        journal=Journal(clock, branch),
        clock=clock,
        members=members,
        peers=peers,
        default_broker=default,
        default_result_backend=settings.result_backend,
        is_embedded_wanted=settings.embedded_broker,
        # New instances go to this branch, although it has left.
        takes=lambda each: each.id == branch,
        supervisor=supervisor,
        known_applications=cast(Any, NoApplications()),
        machine=LocalMachine(),
        log_files=WorkerLogFiles(path / WORKERS_DIR),
        read_stacks=unsupported("reads the stacks of its workers"),
        load=float,
        hub_lag_s=float,
        memory_bytes=int,
        brokers=nobody,
        gateway=nobody,
        event_listeners=nobody,
        new_queue_monitor=lambda **_: cast(Any, OfflineQueues()),
        polled_queues=tuple,
        inspections=unsupported("asks workers"),
        surveys=unsupported("asks workers"),
        event_switch=unsupported("switches the events of workers"),
        browser=unsupported("reads the tasks in queues"),
        open_rules=unsupported("stores the rules for attached workers"),
        limit_reader=unsupported("reads the figures of limits"),
        load_probe_of=unsupported("measures the load of an app"),
        token_store=own_tokens,
        cluster_tokens=tokens,
        cancelled=cancelled_tasks,
        alert_targets=unsupported("sends alerts"),
        mutes=unsupported("mutes findings and alerts"),
        task_history=None,
        alerts=tuple,
        lasting_findings=list,
        on_run_by_hand=lambda *_: None,
    )
    service = OfflineService(parts, hosting)
    opened.callback(service.stop, CLOSE_TIMEOUT_S)
    # A user who can read and write the directory could also read its administrator's token.
    owner = Caller(Role.ADMIN, "local")
    return InProcess(
        create_app(service, authenticate=lambda _token: owner, open_access=False),
        token=owner.name,
        name=f"the directory of branch {branch!r}",
        may_write=may_write,
        on_close=opened.pop_all().close,
    )


def _default_broker(settings: Settings, broker: str | None) -> Broker:
    """Return the broker of new apps, as the branch would choose it; nothing is started."""
    named = broker or settings.broker
    if named is not None:
        return Broker(named)
    embedded = EmbeddedBroker(shared_dir(settings), settings.cluster)
    return embedded.reserve(RESERVE_TIMEOUT_S) or LAST_RESORT
