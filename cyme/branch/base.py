"""The base that all parts of a branch use: its directory, tokens, records, journal and broker."""

from __future__ import annotations

import logging
import secrets
from functools import partial
from pathlib import Path

from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.dormancy import Dormancy
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.branch import logs
from cyme.branch.cleanup import Cleanup, HeapTrimming
from cyme.branch.cluster_memory import ClusterMemory, LastLife
from cyme.branch.default_broker import DefaultBroker, choose
from cyme.branch.directory import (
    APPLICATIONS_DIR,
    BACKUPS_DIR,
    DETACHED_LOG_FILE,
    TOKENS_FILE,
    BranchDirectory,
    database_url,
)
from cyme.branch.history.search import History
from cyme.branch.http_access import given_admin_token
from cyme.branch.registry import ADMIN_TOKEN_FILE, running
from cyme.branch.settings import Loaded, Settings, shared_dir, worker_environment
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S, ShutdownStack
from cyme.branch.system_clock import SystemClock
from cyme.branch.tokens import TokenFile
from cyme.branch.watched import broker_of_application
from cyme.brokers.tasks.kept_application import KeptApplication
from cyme.controller.application.loader import ApplicationLoader
from cyme.errors import DuplicateBranch
from cyme.interpreter.programs import Interpreter
from cyme.store.database.store import Database
from cyme.store.interfaces import OutsideStore
from cyme.store.journal.log import Journal
from cyme.store.journal.writer import EventWriter, FileEventLog
from cyme.store.records import RecordStore

logger = logging.getLogger(__name__)

DATABASE_CLOSE_TIMEOUT_S = 15.0
LOGS_PERIOD_S = timer_s(2.0)

_NONCE_BYTES = 8


class Base(Struct, frozen=True, kw_only=True):
    """The resources that all parts of a branch share."""

    settings: Settings  # the settings of all sources
    loaded: Loaded  # the same, as they were written
    lifetimes: ShutdownStack  # every started part is registered here
    clock: Clock
    branch_id: str
    files: BranchDirectory  # the branch's directory, which remembers its id
    directory: Path  # the absolute path of ``files``
    log: Path | None  # the log file; None for standard error
    tokens: TokenFile
    database: Database
    records: RecordStore
    default: DefaultBroker  # the broker of apps that name none
    journal: Journal  # records the branch's events
    interpreter: Interpreter  # runs programs in the interpreters of applications
    kept_application: KeptApplication | None  # stays loaded for Flower's API
    memory: ClusterMemory  # counts the starts, and remembers other branches
    dormancy: Dormancy  # lasts until the hosting half starts
    outside_store: OutsideStore | None = None


def open_base(
    loaded: Loaded, lifetimes: ShutdownStack, kept: KeptApplication | None, history: History | None
) -> Base:
    """Open the shared resources in order; raise the errors of ``start_branch``."""
    settings = loaded.settings
    clock = SystemClock()
    files = BranchDirectory(settings.instance_dir.absolute())
    lifetimes.step(f"opening the directory {files.path}", files.open, end=files.close)
    branch_id = files.branch_id(settings.branch_id)
    directory = files.path
    _insist_on_own_id(settings, files, branch_id)
    files.note_kind(is_watch=settings.watch)
    log = _open_log(settings, directory)
    if log is not None and settings.log_bytes_max:
        rotate = partial(logs.rotate, settings.log_bytes_max, settings.logs_kept)
        lifetimes.run(PeriodicTask(rotate, period_s=LOGS_PERIOD_S, what="rotating the log"))
    tokens = open_tokens(directory, given_admin_token(settings))
    database = Database(
        settings.database or database_url(directory),
        branch_id=branch_id,
        backup_dir=directory / BACKUPS_DIR,
    )
    lifetimes.step(
        "opening the database",
        database.open,
        end=partial(database.close, DATABASE_CLOSE_TIMEOUT_S),
        end_title="closing the database",
    )
    records = RecordStore(database, clock, branch_id, str(directory))
    lifetimes.step("reading the records", records.load)
    if history is not None and history.directory == settings.instance_dir:  # not a second watch
        history.go_on(records, clock)
    lifetimes.run(Cleanup(records, clock))
    lifetimes.run(HeapTrimming())
    interpreter = Interpreter(directory, worker_environment())
    lifetimes.at_end(partial(interpreter.stop, PART_STOP_TIMEOUT_S))
    if settings.watches_application:
        loader = ApplicationLoader(directory / APPLICATIONS_DIR, interpreter)
        answers = None if history is None else history.answers
        default = broker_of_application(settings, loader, kept, answers, lifetimes)
    else:
        default = choose(loaded, records, clock, lifetimes)
    journal = Journal(clock, branch_id)
    event_writer = EventWriter(journal, FileEventLog(directory), clock)
    lifetimes.run(event_writer, "reading past events")
    memory = ClusterMemory(directory)
    memory.begin_life(_new_life(settings, branch_id))
    return Base(
        settings=settings,
        loaded=loaded,
        lifetimes=lifetimes,
        clock=clock,
        branch_id=branch_id,
        files=files,
        directory=directory,
        log=log,
        tokens=tokens,
        database=database,
        records=records,
        default=default,
        journal=journal,
        interpreter=interpreter,
        kept_application=kept,
        memory=memory,
        dormancy=Dormancy(),
    )


def _new_life(settings: Settings, branch_id: str) -> LastLife:
    secret_file = settings.cluster_secret or shared_dir(settings) / f"{settings.cluster}.secret"
    return LastLife(
        branch=branch_id,
        nonce=secrets.token_hex(_NONCE_BYTES),
        cluster=settings.cluster,
        secret_file=str(secret_file.absolute()),
    )


def _insist_on_own_id(settings: Settings, files: BranchDirectory, branch_id: str) -> None:
    """Refuse the id of another running branch of this user, before the conflict harms either."""
    if settings.cluster_secret is not None:
        return  # it may be another cluster of the same name
    for other in running(shared_dir(settings)):
        if (other.id, other.cluster) == (branch_id, settings.cluster):
            files.forget_new_id()
            raise DuplicateBranch(
                f"Another branch {branch_id!r} runs on this machine, at {other.url or 'no URL'} "
                f"in {other.directory}. A branch id is unique in its cluster: start this one with "
                "its own --id and directory."
            )


def _open_log(settings: Settings, directory: Path) -> Path | None:
    log = settings.logfile
    if log is None and settings.detach:
        log = directory / DETACHED_LOG_FILE
    if log is not None:
        log = log.absolute()
        logs.log_to_file(log)
    return log


def open_tokens(directory: Path, admin_token: str | None) -> TokenFile:
    """Return the tokens of a branch; the first start creates ``admin_token`` if it is None."""
    tokens = TokenFile(directory / TOKENS_FILE)
    if admin_token is not None:
        tokens.set_admin(admin_token, directory / ADMIN_TOKEN_FILE)
    elif tokens.ensure_admin(directory / ADMIN_TOKEN_FILE):
        logger.info("wrote an administrator's token into %s", directory / ADMIN_TOKEN_FILE)
    return tokens
