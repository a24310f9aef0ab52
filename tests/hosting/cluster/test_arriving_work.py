"""Records and calls of other branches that this branch cannot take are refused openly."""

import gevent
import msgpack
import pytest
from msgspec import Struct

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.errors import Conflict, NotSupported, StorageUnavailable, Unavailable
from cyme.hosting.cluster import background
from cyme.hosting.cluster.background import RecordMerger
from cyme.hosting.cluster.codec import rows
from cyme.hosting.cluster.codec.call_errors import decode_error, encode_error
from cyme.hosting.cluster.codec.calls import decode, encode
from cyme.hosting.cluster.protocol.actions import Perform
from cyme.hosting.cluster.rpc import RpcServer
from cyme.models.branches import BranchVitals
from cyme.store.records import RecordStore
from tests.doubles import double
from tests.rules.cluster import known
from tests.support import FakeClock, MemoryStore


def refused_of(batch, store):
    refused = []
    merger = RecordMerger(
        RecordStore(store, FakeClock(), "me"), refused.extend, double(RateLimitedLog)
    )
    merger.start()
    merger.take(batch)
    gevent.idle()
    merger.stop(30.0)
    return refused


def test_records_that_find_no_room_before_the_disk_are_refused(monkeypatch):
    monkeypatch.setattr(background, "BATCHES_MAX", 0)
    assert refused_of([known.app("shop")], MemoryStore()) == [known.app("shop")]


def test_records_that_cannot_be_stored_are_refused():
    store = MemoryStore()
    store.failure = StorageUnavailable("The disk is gone.")
    assert refused_of([known.app("shop")], store) == [known.app("shop")]


def test_of_a_batch_only_the_record_from_the_future_is_refused():
    future = known.queue("late", time_ms=10**14)
    assert refused_of([known.app("shop"), future], MemoryStore()) == [future]


@pytest.mark.parametrize(
    ("has_begun", "error", "words"),
    [(False, Unavailable, "starting or stopping"), (True, NotSupported, "the call 'later_here'")],
)
def test_a_call_that_cannot_be_performed_is_answered_with_the_reason(has_begun, error, words):
    answers = []
    server = RpcServer(lambda _call, ok, value, _reads: answers.append((ok, value)), FakeClock())
    if has_begun:
        server.begin(print)
    server.take(Perform(call="1", method="later_here", arguments=encode({}), deadline=2000.0))
    gevent.idle()
    [(ok, value)] = answers
    assert (ok, type(decode_error(value))) == (False, error)
    assert words in decode_error(value).detail


def test_a_field_of_a_later_version_is_ignored():
    vitals = BranchVitals(load=1.0, hub_lag_s=0.0, instances=2, as_of=3.0)
    [(tag, fields)] = msgpack.unpackb(encode(vitals)).items()
    later = {tag: fields | {"humidity": 40}}
    assert decode(msgpack.packb(later), BranchVitals) == vitals


def test_an_error_of_a_later_version_becomes_its_known_base():
    names, *rest = msgpack.unpackb(encode_error(Conflict("Not now.")))
    error = decode_error(msgpack.packb([["LaterConflict", *names], *rest]))
    assert (type(error), error.detail) == (Conflict, "Not now.")


def test_a_row_has_required_and_optional_fields_of_the_known_types(monkeypatch):
    class Switch(Struct, frozen=True):
        is_on: bool
        was_on: bool | None

    monkeypatch.setattr(rows, "TYPES", dict(rows.TYPES))
    row = rows.RowFormat(Switch)
    assert row.names == ("is_on", "was_on")
    assert row.plain(Switch(True, None)) == (True, None)
