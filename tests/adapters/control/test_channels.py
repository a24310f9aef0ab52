"""The files that workers write into a local channel, as a branch reads them."""

import json
import os

import pytest

from cyme.brokers.control.channels import ChannelDirectories
from cyme.errors import InvalidRequest
from cyme.inside.worker.spool import Spool
from cyme.worker_protocol.local_channel import EVENTS, FILE_BYTES_MAX, VARIABLE


@pytest.fixture
def channels(tmp_path, monkeypatch):
    (tmp_path / "shop" / EVENTS).mkdir(parents=True)
    monkeypatch.setenv(VARIABLE, str(tmp_path / "shop"))
    return ChannelDirectories(tmp_path)


@pytest.mark.parametrize(("files_max", "bytes_max"), [(3, 1_000), (1_000, 6)])
def test_a_full_folder_keeps_its_newest_files_in_their_order(channels, files_max, bytes_max):
    spool, dropped = Spool(EVENTS, files_max=files_max, bytes_max=bytes_max), 0
    for number in range(10, 20):
        spool.add(str(number).encode())
        dropped += spool.trim()
    assert (list(channels.read("shop", EVENTS, None).values()), dropped) == (
        [b"17", b"18", b"19"],
        7,
    )


def test_a_file_that_is_too_large_does_not_block_those_behind_it(channels):
    spool = Spool(EVENTS, files_max=9, bytes_max=10**9)
    for size in (1, FILE_BYTES_MAX + 1, 2):
        spool.add(b"x" * size)
    read = []
    while files := channels.read("shop", EVENTS, None):
        read += files.values()
        channels.remove("shop", EVENTS, files)
    assert read == [b"x", b"", b"xx"]


def test_an_event_with_a_huge_text_is_shortened(channels):
    event = {"type": "task-failed", "uuid": "u1", "exception": "E" + "x" * 2 * FILE_BYTES_MAX}
    Spool(EVENTS, files_max=9, bytes_max=10**9).add(json.dumps(event).encode())
    (data,) = channels.read("shop", EVENTS, None).values()
    assert json.loads(data)["exception"].startswith("Exxx")


def test_only_old_files_are_pruned(channels, tmp_path):
    for name in ("old", "new"):
        (tmp_path / "shop" / EVENTS / name).touch()
    os.utime(tmp_path / "shop" / EVENTS / "old", (0, 0))
    channels.prune()
    assert channels.names("shop", EVENTS) == ["new"]


@pytest.mark.parametrize("name", ["..", "../admin.token", "/etc/hostname", ""])
def test_a_name_leads_nowhere_else(channels, name):
    with pytest.raises(InvalidRequest):
        channels.read("shop", EVENTS, [name])
    with pytest.raises(InvalidRequest):
        channels.names(name, EVENTS)


def test_a_worker_without_a_socket_is_silent(channels):
    assert channels.ask("shop", ["w1@b1"], [("ping", {})], 1.0) == {}
