"""A blob arrives in pieces, has its name only when it is whole, and stays while it is wanted."""

import os
import shutil
from hashlib import sha256
from types import SimpleNamespace

import pytest

from cyme.base.formats.archives import DIGEST_DIGITS
from cyme.errors import Conflict, InvalidRequest
from cyme.hosting.shipping import blobs as module
from tests.support import FakeClock

CODE = b"the code"
DIGEST = sha256(CODE).hexdigest()[:DIGEST_DIGITS]


@pytest.fixture
def blobs(tmp_path):
    return module.Blobs(tmp_path)


@pytest.mark.parametrize("digest", ["", "../secret", DIGEST[:-1], f"{DIGEST}/.."])
def test_a_name_that_is_no_digest_is_refused(blobs, digest):
    with pytest.raises(InvalidRequest, match="must be the SHA-256"):
        blobs.size(digest)


def test_a_piece_that_would_leave_a_gap_is_refused(blobs):
    blobs.append(DIGEST, 0, CODE[:2], len(CODE))
    with pytest.raises(Conflict, match="has 2 bytes of the archive"):
        blobs.append(DIGEST, 3, CODE[3:], len(CODE))


def test_the_last_piece_may_come_twice(blobs):
    for offset in (0, 4, 4):
        blobs.append(DIGEST, offset, CODE[offset : offset + 4], len(CODE))
    assert blobs.read(DIGEST, 0) == CODE


def test_a_blob_that_would_fill_the_disk_is_refused_at_its_first_piece(blobs, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=2000, free=105))
    with pytest.raises(OSError, match="the disk is too full"):
        blobs.append(DIGEST, 0, CODE[:2], len(CODE))
    assert blobs.received(DIGEST) == 0


def test_a_blob_is_on_the_disk_before_it_has_its_name(blobs, monkeypatch):
    flushed = []
    monkeypatch.setattr(os, "fsync", lambda fd: flushed.append((os.fstat(fd), blobs.size(DIGEST))))
    blobs.append(DIGEST, 0, CODE, len(CODE))
    assert [(status.st_size, size) for status, size in flushed] == [(len(CODE), None)]


def test_a_blob_that_no_release_names_stays_only_for_a_while(blobs, monkeypatch):
    monkeypatch.setattr(module, "time", clock := FakeClock())
    blobs.add(CODE)
    blobs.keep_only([])
    assert blobs.size(DIGEST) == len(CODE)
    clock.advance(module.UPLOAD_KEPT_S + 1)
    blobs.keep_only([])
    assert blobs.size(DIGEST) is None


def test_a_blob_of_a_release_goes_with_that_release(blobs):
    blobs.add(CODE)
    blobs.keep_only([DIGEST])
    assert blobs.size(DIGEST) == len(CODE)
    blobs.keep_only([])
    assert blobs.size(DIGEST) is None
