"""Each request to SQS costs money, so only a busy queue is read often."""

from math import inf
from types import SimpleNamespace

import pytest
from kombu.transport import SQS

from cyme.inside.programs.sender import broker
from tests.doubles import double


@pytest.mark.parametrize(
    ("depth_at", "requests"), [(lambda _: 0, 9), (lambda _: 30, 9), (lambda now: 999 - now, 60)]
)
def test_requests_in_the_second_minute(monkeypatch, depth_at, requests):
    asked = []

    def attributes(**_):
        asked.append(now)
        return {"Attributes": {"ApproximateNumberOfMessages": str(depth_at(now))}}

    channel = double(SQS.Channel, canonical_queue_name=str, _queue_cache={"q": "url"})
    channel.connection = double(SQS.Transport, driver_type="sqs")
    channel.sqs.return_value = SimpleNamespace(get_queue_attributes=attributes)
    monkeypatch.setattr(broker, "_channel", lambda *_: channel)
    monkeypatch.setattr(broker, "_readings", {})
    monkeypatch.setattr(broker, "time", SimpleNamespace(monotonic=lambda: now))
    for now in range(120):
        reply = broker.at_broker(None, {"action": "depths", "of": ["q"], "until": inf})
        assert reply == {"answer": {"q": depth_at(now)}}
    assert sum(each >= 60 for each in asked) == pytest.approx(requests, abs=1)
