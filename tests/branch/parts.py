"""Parts of a branch that does not run: its base, its entry in the registry, and its terminal."""

import io
import os

from cyme.branch.base import Base
from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.default_broker import DefaultBroker
from cyme.branch.registry import RunningBranch, register, start_token
from cyme.branch.settings import Settings
from cyme.models.records import Broker
from cyme.store.records import RecordStore
from tests.branch.running import NO_BROKER
from tests.doubles import double
from tests.support import FakeClock, MemoryStore


def base_in(directory, **settings):
    """Return the base of a branch ``b1``, whose state directory is ``directory / "state"``."""
    clock = FakeClock()
    records = RecordStore(MemoryStore(), clock, "b1")
    records.load()
    return double(
        Base,
        settings=Settings(instance_dir=directory, state_dir=directory / "state", **settings),
        branch_id="b1",
        directory=directory,
        log=None,
        clock=clock,
        records=records,
        memory=ClusterMemory(directory),
        default=DefaultBroker(Broker(NO_BROKER), None, "given"),
    )


def announce(state, directory, name="b2", **fields):
    """Register this process as a branch; return the function that undoes that."""
    usual = {"url": None, "cluster": Settings().cluster, "started": start_token(os.getpid())}
    branch = RunningBranch(id=name, directory=str(directory), pid=os.getpid(), **usual | fields)
    return register(state, branch)


class Screen(io.TextIOWrapper):
    """A buffered stream. ``shown`` is the text that has left the buffer."""

    def __init__(self, *, is_terminal=False):
        super().__init__(io.BytesIO(), encoding="utf-8")
        self._is_terminal = is_terminal

    def isatty(self):
        return self._is_terminal

    @property
    def shown(self):
        return self.buffer.getvalue().decode()
