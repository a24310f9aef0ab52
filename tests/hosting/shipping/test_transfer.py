"""Branches fetch blobs from each other, over calls that a test can cut."""

import os
import random
import time
from functools import partial
from itertools import count

import pytest

from cyme.controller.use_cases import Context
from cyme.errors import Overloaded, Unavailable
from cyme.hosting.shipping import transfer
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.transfer import READERS_MAX, Transfers
from cyme.models.requests.bundles import PIECE_BYTES
from tests.doubles import double

CONTENT = os.urandom(4 * PIECE_BYTES)
DAMAGED = pytest.mark.parametrize(
    "damaged", [CONTENT[::-1], CONTENT[:10], CONTENT + b"!"], ids=["changed", "short", "long"]
)


class Reader:
    """A branch without the blob, and its calls to the sources."""

    here = "reader"

    def __init__(self, room):
        self.room, self.sources = room, {}
        self.served, self.cuts = [], set()  # each is a source and the number of a piece
        self.digest = Blobs(room).add(CONTENT)
        self.blobs = Blobs(room / self.here)

    def add_source(self, name, content=CONTENT):
        (self.room / name).mkdir()
        (self.room / name / self.digest).write_bytes(content)
        self.sources[name] = Transfers(double(Context), Blobs(self.room / name))
        return self.sources[name]

    def fetch(self, patience_s=5.0):
        Transfers(double(Context, peers=self), self.blobs).fetch(self.digest, patience_s=patience_s)
        return self.blobs.path(self.digest).read_bytes()

    def serve(self, _use_cases):
        pass

    def others(self):
        return list(self.sources)

    def ask_all(self, names, _call, *, digest, timeout_s):
        return {name: self.sources[name].blob_size_here(digest) for name in names}

    def ask(self, name, _call, *, timeout_s, **arguments):
        piece = name, arguments["offset"] // PIECE_BYTES
        if piece in self.cuts:
            raise Unavailable("The cable is cut.")
        self.served.append(piece)
        return self.sources[name].blob_piece_here(**arguments)


@pytest.fixture
def reader(tmp_path, monkeypatch):
    monkeypatch.setattr(transfer, "TRANSFER_RETRY_PAUSE_S", 0.001)
    monkeypatch.setattr(transfer, "random", double(random))  # the sources keep their order
    monotonic = partial(next, count(step=0.01))
    monkeypatch.setattr(transfer, "time", double(time, monotonic=monotonic))
    return Reader(tmp_path)


def test_a_cut_transfer_continues_where_it_was_with_another_source(reader):
    reader.add_source("a")
    reader.cuts.add(("a", 2))
    with pytest.raises(BuildFailed, match="no branch that answers"):
        reader.fetch(patience_s=0)
    assert reader.blobs.size(reader.digest) is None
    reader.add_source("b")
    assert reader.fetch() == CONTENT
    assert reader.served == [("a", 0), ("a", 1), ("b", 2), ("b", 3)]


@DAMAGED
def test_a_damaged_source_is_read_once_and_leaves_nothing(reader, damaged):
    reader.add_source("bad", damaged)
    with pytest.raises(BuildFailed):
        reader.fetch(patience_s=0.1)
    assert reader.served.count(("bad", 0)) == 1
    assert reader.blobs.received(reader.digest) == 0
    reader.add_source("good")
    assert reader.fetch() == CONTENT


def test_a_source_is_not_blamed_for_the_pieces_of_another(reader):
    reader.blobs.append(reader.digest, 0, bytes(PIECE_BYTES), len(CONTENT))
    reader.add_source("good")
    assert reader.fetch() == CONTENT


@pytest.fixture
def busy(reader):
    source = reader.add_source("busy")
    for number in range(READERS_MAX):
        source.blob_piece_here(reader.digest, 0, f"r{number}")
    return source


def test_one_reader_too_many_waits_until_another_has_finished(reader, busy):
    with pytest.raises(Overloaded):
        busy.blob_piece_here(reader.digest, 0, "late")
    for number in (1, 2, 3):
        busy.blob_piece_here(reader.digest, number * PIECE_BYTES, "r0")
    assert busy.blob_piece_here(reader.digest, 0, "late") == CONTENT[:PIECE_BYTES]


def test_a_reader_waits_beyond_its_patience_for_the_place_of_a_dead_one(reader, busy, monkeypatch):
    monkeypatch.setattr(transfer, "READER_IDLE_S", 0.4)
    assert reader.fetch(patience_s=0.2) == CONTENT


def test_a_branch_without_the_blob_is_asked_for_no_piece(reader):
    reader.add_source("empty")
    (reader.room / "empty" / reader.digest).unlink()
    reader.add_source("good")
    assert reader.fetch() == CONTENT
    assert {source for source, _ in reader.served} == {"good"}
