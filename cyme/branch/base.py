"""The base that all parts of a branch use: its directory, tokens, records, journal and broker."""

from __future__ import annotations

import logging
from functools import partial
from pathlib import Path

from cyme.branch import logs
from cyme.branch.cleanup import Cleanup
from cyme.branch.default_broker import DefaultBroker, choose
from cyme.branch.directory import (
    BACKUPS_DIR,
    DETACHED_LOG_FILE,
    TOKENS_FILE,
    BranchDirectory,
    database_url,
)
from cyme.branch.registry import ADMIN_TOKEN_FILE, running
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.branch.system_clock import SystemClock
from cyme.branch.tokens import TokenFile
from cyme.errors import DuplicateBranch
from cyme.events.log import Journal
from cyme.events.writer import EventWriter, FileEventLog
from cyme.lazy_dataclasses import dataclass
from cyme.models.clock import Clock
from cyme.settings import Loaded, Settings, shared_dir
from cyme.store.database.store import Database
from cyme.store.records import RecordStore

logger = logging.getLogger(__name__)

DATABASE_CLOSE_TIMEOUT_S = 15.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Base:
    """What all parts stand on."""

    settings: Settings  # what the branch was told
    lifetimes: ShutdownStack  # takes every part that is started
    clock: Clock
    branch_id: str
    place: BranchDirectory  # the branch's directory, which remembers its id
    directory: Path  # the path of that; absolute
    log: Path | None  # where it logs to, None for standard error
    tokens: TokenFile
    database: Database
    records: RecordStore
    default: DefaultBroker  # the broker of apps that name none
    journal: Journal  # where what happens is told


def open_base(loaded: Loaded, lifetimes: ShutdownStack) -> Base:
    """Open all of it in order; errors are those of ``start_branch``."""
    settings, clock = loaded.settings, SystemClock()
    place = BranchDirectory(settings.instance_dir.absolute())
    lifetimes.step(f"opening the directory {place.path}", place.open, end=place.close)
    branch_id, directory = place.branch_id(settings.branch_id), place.path
    _insist_on_own_id(settings, place, branch_id)
    log = _open_log(settings, directory)
    tokens = open_tokens(directory)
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
    records = RecordStore(database, clock, branch_id)
    lifetimes.step("reading the records", records.load)
    lifetimes.run(Cleanup(records, clock))
    default = choose(loaded, records, clock, lifetimes)
    journal = Journal(clock, branch_id)
    event_writer = EventWriter(journal, FileEventLog(directory), clock)
    lifetimes.run(event_writer, "reading past events")
    return Base(
        settings=settings,
        lifetimes=lifetimes,
        clock=clock,
        branch_id=branch_id,
        place=place,
        directory=directory,
        log=log,
        tokens=tokens,
        database=database,
        records=records,
        default=default,
        journal=journal,
    )


def _insist_on_own_id(settings: Settings, place: BranchDirectory, branch_id: str) -> None:
    """Refuse the id of another branch of this user and machine before either can lose by it."""
    if settings.cluster_secret is not None:
        return  # it may be another cluster of the same name
    for other in running(shared_dir(settings)):
        if (other.id, other.cluster) == (branch_id, settings.cluster):
            place.forget_new_id()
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


def open_tokens(directory: Path) -> TokenFile:
    """Return the tokens of a branch; at its first start there is one for its administrator."""
    tokens = TokenFile(directory / TOKENS_FILE)
    if tokens.ensure_admin(directory / ADMIN_TOKEN_FILE):
        logger.info("wrote an administrator's token into %s", directory / ADMIN_TOKEN_FILE)
    return tokens
