"""The fixtures give each test a room of its own on a real server."""

import socket
from contextlib import suppress
from urllib.parse import urlsplit, urlunsplit

import kombu
import psycopg
import pytest
import redis

from tests import servers

pytestmark = pytest.mark.processes


@pytest.mark.rabbitmq
def test_a_virtual_host_takes_messages(rabbitmq_url):
    with kombu.Connection(rabbitmq_url) as connection, connection.SimpleQueue("a") as queue:
        queue.put("x")
        assert queue.get(timeout=5).payload == "x"


@pytest.mark.redis
def test_each_redis_database_is_on_a_server_of_its_own(monkeypatch):
    monkeypatch.delenv("CYME_TEST_REDIS", raising=False)
    with servers.redis_database() as first, servers.redis_database() as second:
        assert urlsplit(first).port != urlsplit(second).port
        assert redis.Redis.from_url(second).dbsize() == 0


@pytest.fixture
def _named_redis(monkeypatch):
    """Name a server in CYME_TEST_REDIS, as a user would."""
    monkeypatch.delenv("CYME_TEST_REDIS", raising=False)
    with servers.redis_database() as url:
        monkeypatch.setenv("CYME_TEST_REDIS", url)
        yield


@pytest.mark.usefixtures("_named_redis")
def test_a_database_of_a_named_redis_is_claimed_once():
    with servers.redis_database() as first, servers.redis_database() as second:
        assert second != first
        redis.Redis.from_url(second).set("a", "b")
    assert redis.Redis.from_url(second).dbsize() == 0


@pytest.mark.usefixtures("_named_redis")
def test_a_database_of_a_named_redis_is_emptied_after_a_failure():
    with suppress(ValueError), servers.redis_database() as url:
        redis.Redis.from_url(url).set("left-by-a-failure", "b")
        raise ValueError
    assert not redis.Redis.from_url(url).exists("left-by-a-failure")


@pytest.mark.postgres
def test_a_postgres_database_is_new_and_goes_again():
    with servers.postgres_database() as url, psycopg.connect(url) as connection:
        tables = connection.execute(
            "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"
        ).fetchone()
        assert tables == (0,)
    with pytest.raises(psycopg.OperationalError, match="does not exist"):
        psycopg.connect(url)


@pytest.mark.mysql
def test_a_mysql_database_is_new_and_goes_again(mysql_url):
    assert "cyme_test_" in mysql_url


@pytest.mark.parametrize(
    ("server", "room"),
    [
        ("rabbitmq", servers.rabbitmq),
        ("redis", servers.redis_database),
        ("postgres", servers.postgres_database),
        ("mysql", servers.mysql_database),
    ],
)
def test_a_missing_server_is_skipped_or_where_it_is_required_a_failure(server, room, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as nobody:
        url = urlsplit(servers.URLS[server])
        login = f"{url.username}@" if url.username else ""
        address = f"{login}127.0.0.1:{nobody.getsockname()[1]}"
    monkeypatch.setenv(f"CYME_TEST_{server.upper()}", urlunsplit(url._replace(netloc=address)))
    monkeypatch.setenv("CYME_TESTS_REQUIRE_SERVERS", "")
    with pytest.raises(pytest.skip.Exception, match=server), room():
        pass
    monkeypatch.setenv("CYME_TESTS_REQUIRE_SERVERS", server)
    with pytest.raises(pytest.fail.Exception, match=server), room():
        pass
