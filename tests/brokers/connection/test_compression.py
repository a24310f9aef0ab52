"""A branch unpacks a message or a result only up to a limit."""

import zlib

import celery
import pytest
from kombu import Message, compression

from cyme.base.formats.compressed import inflated
from cyme.brokers.connection import compression as limited
from cyme.brokers.tasks.outcomes import outcome_of
from cyme.brokers.tasks.stores import RedisStore
from cyme.errors import TooLarge
from cyme.models.records import Broker
from cyme.watching.collecting import handover
from cyme.watching.history import volume_file
from tests.brokers.tasks.ground import unique

MIB = 2**20


@pytest.fixture(autouse=True)
def _small_limit(monkeypatch):
    monkeypatch.setattr(compression, "_decoders", dict(compression._decoders))
    monkeypatch.setattr(limited, "UNPACKED_MESSAGE_BYTES_MAX", MIB)
    limited.limit_decompression()


@pytest.mark.parametrize("method", compression.encoders())
def test_each_method_of_kombu_has_the_limit(method):
    fitting, huge = (
        Message(compression.compress(bytes(size), method)[0], headers={"compression": method})
        for size in (MIB, MIB + 1)
    )
    assert fitting.body == bytes(MIB)
    assert str(huge.errors[0][1]) == "it unpacks to more than the limit of 1 MiB"


def test_data_that_is_cut_off_is_refused():
    with pytest.raises(ValueError, match="cut off"):
        inflated(zlib.compress(b"text")[:-1], MIB)


def test_what_other_branches_send_has_a_limit(monkeypatch):
    monkeypatch.setattr(volume_file, "BATCH_BYTES_MAX", MIB)
    monkeypatch.setattr(handover, "HANDED_BYTES_MAX", MIB)
    packed = volume_file.Batch(now=0.0, handed_over=["x" * MIB]).packed()
    with pytest.raises(ValueError, match="limit of 1 MiB"):
        volume_file.Batch.unpacked(packed)
    with pytest.raises(TooLarge, match="limit of 1 MiB"):
        handover.Handover(None, None, None, None).adopt_tasks_here("key", packed)


@pytest.mark.redis
def test_a_huge_result_is_refused_alone(redis_url):
    app = celery.Celery(backend=redis_url, set_as_current=False)
    app.conf.result_compression = "gzip"
    small, huge = unique("small"), unique("huge")
    app.backend.store_result(small, "x", "SUCCESS")
    app.backend.store_result(huge, "x" * MIB, "SUCCESS")
    store = RedisStore(Broker(redis_url))
    payloads = store.poll([small, huge])
    store.close()
    assert outcome_of(payloads[small]).result == "x"
    assert "more than the limit of 1 MiB" in outcome_of(payloads[huge]).result["exc_message"]
