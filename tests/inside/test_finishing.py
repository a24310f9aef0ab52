"""A silent broker does not keep a stopping worker from ending."""

import pytest
from kombu.exceptions import OperationalError

from cyme.inside.worker import finishing
from tests.brokers.tasks.ground import celery_app
from tests.proxy import FreezingProxy


@pytest.mark.redis
@pytest.mark.timeout(30)
def test_the_waiting_events_share_one_timeout(redis_url, monkeypatch, request):
    monkeypatch.setattr(finishing, "CONNECT_TIMEOUT_S", 0.5)
    proxy = FreezingProxy(redis_url)
    proxy.start()
    request.addfinalizer(proxy.stop)
    proxy.freeze()
    with celery_app(proxy.url) as app:
        producer = finishing._ReconnectingProducer(app)
        with pytest.raises(OperationalError):
            producer.publish({})
        with pytest.raises(ConnectionError):
            producer.publish({})
