"""The real servers that tests talk to: where they are, and a room of its own on each.

A server that does not answer is a skipped test on a laptop and a failed one where
``CYME_TESTS_REQUIRE_SERVERS`` names it (``rabbitmq,redis,postgres,mysql``, or ``1`` for all).
``CYME_TEST_RABBITMQ``, ``CYME_TEST_REDIS``, ``CYME_TEST_POSTGRES`` and ``CYME_TEST_MYSQL`` hold
the URLs of servers elsewhere.

No test touches what others keep on a server: each takes a virtual host or a database that did not
exist before, and removes it afterwards. The databases of one Redis server share their channels, so
tests start Redis servers of their own unless ``CYME_TEST_REDIS`` names one.
"""

import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from functools import cache
from tempfile import TemporaryDirectory
from urllib.parse import unquote, urlsplit, urlunsplit
from uuid import uuid4

import kombu
import psycopg
import pymysql
import pytest
import redis

from tests.own_servers import answers, free_port, redis_server
from tests.waiting import eventually

URLS = {
    "rabbitmq": "amqp://guest:guest@127.0.0.1:5672//",
    "redis": "redis://127.0.0.1:6379/0",
    "postgres": "postgresql://postgres@127.0.0.1:5432/postgres",
    "mysql": "mysql://root@127.0.0.1:3306/mysql",
}

CONNECT_TIMEOUT_S = 5.0
RABBITMQCTL_TIMEOUT_S = 60.0

#: A claim on a Redis database ends by itself if the test process dies.
REDIS_CLAIM_S = 3600


def url_of(server):
    """Return the URL of a server: the environment's, or the usual one of this machine."""
    return os.environ.get(f"CYME_TEST_{server.upper()}", URLS[server])


def is_required(server):
    """Return whether a missing server is a failure here."""
    wanted = os.environ.get("CYME_TESTS_REQUIRE_SERVERS", "")
    return wanted == "1" or server in wanted.split(",")


def unavailable(name, reason):
    """Skip the test, or fail it where the server or tool of that name is required."""
    if is_required(name):
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


def missing(server, exc):
    """Skip or fail the test because a server does not answer."""
    cause = str(exc).partition("\n")[0]
    unavailable(
        server,
        f"{server} does not answer at {urlsplit(url_of(server)).hostname}: {cause} "
        f"(CYME_TEST_{server.upper()} names another)",
    )


def require_package_index():
    """Skip or fail the test unless pip reaches an index."""
    if not _index_answers():
        unavailable("index", "pip reaches no package index")


@cache
def _index_answers():
    at_once = ("--retries=0", f"--timeout={CONNECT_TIMEOUT_S}", "--no-cache-dir")
    command = [sys.executable, "-m", "pip", "index", "versions", *at_once, "celery"]
    return subprocess.run(command, capture_output=True, check=False, timeout=120).returncode == 0


@contextmanager
def rabbitmq():
    """Yield the URL of a new virtual host, or else the server's own if tests run one by one."""
    url = url_of("rabbitmq")
    try:
        with kombu.Connection(url, connect_timeout=CONNECT_TIMEOUT_S) as connection:
            connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
    except kombu.exceptions.OperationalError as exc:
        missing("rabbitmq", exc)
    name = f"cyme-test-{uuid4().hex[:12]}"
    user = unquote(urlsplit(url).username or "guest")
    if not rabbitmqctl("add_vhost", name):
        if "PYTEST_XDIST_WORKER" in os.environ:
            unavailable("rabbitmq", "rabbitmqctl cannot add a virtual host for each test process")
        yield url
        return
    try:
        rabbitmqctl("set_permissions", "-p", name, user, ".*", ".*", ".*")
        yield urlunsplit(urlsplit(url)._replace(path=f"/{name}"))
    finally:
        rabbitmqctl("delete_vhost", name)


def rabbitmqctl(*arguments):
    """Run rabbitmqctl; return False where it is not installed or not allowed."""
    program = shutil.which("rabbitmqctl") or shutil.which("rabbitmqctl", path="/usr/sbin")
    if program is None:
        return False
    done = subprocess.run(
        [program, "-q", *arguments],
        capture_output=True,
        check=False,
        timeout=RABBITMQCTL_TIMEOUT_S,
    )
    return done.returncode == 0


@contextmanager
def redis_database():
    """Yield the URL of an empty Redis database, on a new server unless the user named one."""
    if "CYME_TEST_REDIS" in os.environ:
        with _claimed_redis_database() as url:
            yield url
        return
    port = free_port()
    with TemporaryDirectory(prefix="cyme-") as directory, redis_server(directory, port=port):
        with redis.Redis("127.0.0.1", port, retry=None) as client:
            eventually(lambda: answers(client))
        yield f"redis://127.0.0.1:{port}/15"


@contextmanager
def _claimed_redis_database():
    parts = urlsplit(url_of("redis"))
    for number in range(15, 0, -1):
        url = urlunsplit(parts._replace(path=f"/{number}"))
        client = redis.Redis.from_url(url, socket_timeout=CONNECT_TIMEOUT_S)
        try:
            claimed = client.set("cyme-test", os.getpid(), nx=True, ex=REDIS_CLAIM_S)
            if claimed and client.dbsize() == 1:
                try:
                    yield url
                finally:
                    client.flushdb()
                return
            if claimed:
                client.delete("cyme-test")
        except redis.ConnectionError as exc:
            missing("redis", exc)
        finally:
            client.close()
    pytest.fail("all the Redis databases from 1 to 15 hold something: empty one (FLUSHDB)")


@contextmanager
def postgres_database():
    """Yield the URL of a new PostgreSQL database."""
    url = url_of("postgres")
    name = f"cyme_test_{uuid4().hex[:12]}"
    try:
        connection = psycopg.connect(url, autocommit=True, connect_timeout=int(CONNECT_TIMEOUT_S))
    except psycopg.OperationalError as exc:
        missing("postgres", exc)
    with connection:
        connection.execute(f'CREATE DATABASE "{name}"')
        try:
            yield urlunsplit(urlsplit(url)._replace(path=f"/{name}"))
        finally:
            connection.execute(f'DROP DATABASE "{name}" WITH (FORCE)')


@contextmanager
def mysql_database():
    """Yield the URL of a new MySQL or MariaDB database."""
    parts = urlsplit(url_of("mysql"))
    name = f"cyme_test_{uuid4().hex[:12]}"
    try:
        connection = pymysql.connect(
            host=parts.hostname,
            port=parts.port or 3306,
            user=unquote(parts.username or "root"),
            password=unquote(parts.password or ""),
            connect_timeout=int(CONNECT_TIMEOUT_S),
        )
    except pymysql.err.OperationalError as exc:
        missing("mysql", exc)
    with connection, connection.cursor() as cursor:
        cursor.execute(f"CREATE DATABASE `{name}`")
        try:
            yield urlunsplit(parts._replace(path=f"/{name}"))
        finally:
            cursor.execute(f"DROP DATABASE `{name}`")
