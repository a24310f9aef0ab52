"""What a branch unpacks and reads of a message."""

from types import SimpleNamespace

import pytest
from kombu import compression as registry

from cyme.base.formats.compressed import UnpacksTooLarge
from cyme.brokers.connection import compression
from cyme.brokers.connection.serializers import read, written


@pytest.mark.parametrize("name", ["json", "msgpack"])
def test_a_branch_reads_what_it_writes(name):
    assert read(written({"w1": [1, "é"]}, [name])) == {"w1": [1, "é"]}


def test_brotli_stops_unpacking_at_the_limit(monkeypatch):
    pieces = []
    stream = SimpleNamespace(process=lambda piece: pieces.append(piece) or bytes(60))
    for name in ("_aliases", "_encoders", "_decoders"):
        monkeypatch.setattr(registry, name, dict(getattr(registry, name)))
    brotli = SimpleNamespace(Decompressor=lambda: stream)
    monkeypatch.setattr(registry, "brotli", brotli, raising=False)
    monkeypatch.setattr(compression, "UNPACKED_MESSAGE_BYTES_MAX", 100)
    registry.register(bytes, bytes, "application/x-brotli", aliases=["brotli"])
    compression.limit_decompression()
    with pytest.raises(UnpacksTooLarge):
        registry.decompress(bytes(1_000), "brotli")
    assert len(pieces) == 2
