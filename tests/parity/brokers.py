"""Servers that belong to one run alone."""

from contextlib import ExitStack, contextmanager

import redis

from tests import servers
from tests.own_servers import answers, free_port, redis_server
from tests.waiting import eventually


@contextmanager
def own_broker(kind, place):
    """Yield the URLs of a broker and of a result backend: a new Redis server, or a virtual host."""
    port = free_port()
    with ExitStack() as stack:
        stack.enter_context(redis_server(place, port=port))
        eventually(lambda: answers(redis.Redis("127.0.0.1", port)))
        url = f"redis://127.0.0.1:{port}/1"
        if kind == "rabbitmq":
            url = stack.enter_context(servers.rabbitmq())
            if url == servers.url_of(kind):
                servers.missing(kind, "rabbitmqctl cannot add a virtual host")
        yield url, f"redis://127.0.0.1:{port}/0"
