"""Items for tests, and strategies that make them.

As in a cluster, what two items of one key are compared by tells what they are: nobody writes two
things under one stamp.
"""

from __future__ import annotations

from hypothesis import strategies as st

from cyme.models.branches import BranchState
from cyme.models.records import (
    App,
    Instance,
    Policy,
    Queue,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    Schedule,
    Stamp,
    WorkerSpec,
)
from cyme.models.records.sync_items import Item, StatusUpdate
from cyme.models.status import InstanceState
from tests.rules.cluster.nodes import statement


def app(name, time_ms=1):
    return App(
        name=name,
        spec=WorkerSpec(max_concurrency=time_ms),
        stamp=Stamp(time_ms, 0, "b1"),
        deleted=time_ms % 3 == 0,
    )


def queue(name, time_ms=1):
    return Queue(
        app="shop",
        name=name,
        routing_key=f"r{time_ms}",
        stamp=Stamp(time_ms, 0, "b1"),
    )


def schedule(name, time_ms=1):
    return Schedule(
        app="shop",
        name=name,
        task=f"t{time_ms}",
        stamp=Stamp(time_ms, 0, "b1"),
    )


def release(number=1, time_ms=1, state=ReleaseState.CHECKING):
    return Release(
        app="shop",
        name=str(number),
        kind=ReleaseKind.DEPLOY,
        by="anna",
        before=Revision(spec=WorkerSpec(workdir="/srv/42")),
        after=Revision(spec=WorkerSpec(workdir="/srv/43")),
        app_created_at=0.0,
        app_stamp=Stamp(1, 0, "b1"),
        state=state,
        stamp=Stamp(time_ms, list(ReleaseState).index(state), "b1"),
    )


def policy(name="scaling", time_ms=1, content="{}"):
    stamp = Stamp(time_ms, 0, "b1")
    return Policy(app="shop", name=name, content=content, app_created_at=0.0, stamp=stamp)


def instance(name, time_ms=1, epoch=1, generation=1, *, deleted=False):
    return Instance(
        name=name,
        app="shop",
        home=f"b{epoch}",
        owner=f"b{epoch}",
        epoch=epoch,
        generation=generation,
        stamp=Stamp(time_ms, 0, "b1"),
        spec=WorkerSpec(max_concurrency=time_ms),
        deleted=deleted,
    )


def status_update(name, seq=1, epoch=1):
    return StatusUpdate(
        instance=name,
        branch="b1",
        epoch=epoch,
        boot=1,
        seq=seq,
        state=InstanceState.RUNNING,
        reason=f"told {seq} times",
    )


_names = st.sampled_from(["a", "b", "c", "d", "e"])
_numbers = st.integers(1, 4)

items: st.SearchStrategy[Item] = st.one_of(
    st.builds(app, _names, _numbers),
    st.builds(queue, _names, _numbers),
    st.builds(schedule, _names, _numbers),
    st.builds(policy, _names, _numbers),
    st.builds(release, _numbers, _numbers, st.sampled_from(ReleaseState)),
    st.builds(instance, _names, _numbers, _numbers, st.integers(1, 2), deleted=st.booleans()),
    st.builds(status_update, _names, _numbers, _numbers),
    st.builds(
        statement,
        _names,
        st.sampled_from(BranchState),
        boot=_numbers,
        incarnation=_numbers,
    ),
)
