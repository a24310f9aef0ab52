"""A Redis for each test, which may change its settings."""

import pytest
import redis

from tests import own_servers
from tests.waiting import eventually


@pytest.fixture
def url(tmp_path):
    port = own_servers.free_port()
    with own_servers.redis_server(tmp_path, port=port):
        eventually(lambda: own_servers.answers(redis.Redis(port=port)))
        yield f"redis://127.0.0.1:{port}/0"


@pytest.fixture
def client(url):
    with redis.from_url(url) as client:
        yield client
