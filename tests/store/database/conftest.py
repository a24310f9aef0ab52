"""Databases to test with: a SQLite file, and an empty database on each server."""

from urllib.parse import unquote, urlsplit

import psycopg
import pymysql
import pytest

from cyme.store.database.store import Database
from tests import servers

from .samples import BRANCH

CLOSE_TIMEOUT_S = 10.0


@pytest.fixture
def sqlite_path(tmp_path):
    return tmp_path / "cyme.sqlite"


@pytest.fixture
def sqlite_url(sqlite_path):
    return f"sqlite://{sqlite_path}"


@pytest.fixture(scope="session")
def postgres_room():
    with servers.postgres_database() as url:
        yield url


@pytest.fixture(scope="session")
def mysql_room():
    with servers.mysql_database() as url:
        yield url


@pytest.fixture
def postgres_url(postgres_room):
    """Return the URL of an empty database; making a new one for each test takes too long."""
    with psycopg.connect(postgres_room, autocommit=True) as connection:
        connection.execute("DROP SCHEMA public CASCADE")
        connection.execute("CREATE SCHEMA public")
    return postgres_room


@pytest.fixture
def mysql_url(mysql_room):
    """Return the URL of an empty database; making a new one for each test takes too long."""
    parts = urlsplit(mysql_room)
    with (
        pymysql.connect(
            host=parts.hostname,
            port=parts.port or 3306,
            user=unquote(parts.username or "root"),
            password=unquote(parts.password or ""),
            database=parts.path[1:],
        ) as connection,
        connection.cursor() as cursor,
    ):
        cursor.execute("SET FOREIGN_KEY_CHECKS = 0")
        cursor.execute("SHOW TABLES")
        for (table,) in cursor.fetchall():
            cursor.execute(f"DROP TABLE `{table}`")
    return mysql_room


@pytest.fixture(
    params=[
        "sqlite",
        pytest.param("postgres", marks=pytest.mark.postgres),
        pytest.param("mysql", marks=[pytest.mark.mysql, pytest.mark.long]),
    ]
)
def url(request):
    """Return the URL of an empty database, of each kind in turn."""
    return request.getfixturevalue(f"{request.param}_url")


@pytest.fixture(
    params=[
        pytest.param("postgres", marks=pytest.mark.postgres),
        pytest.param("mysql", marks=[pytest.mark.mysql, pytest.mark.long]),
    ]
)
def server_url(request):
    """Return the URL of an empty database on each kind of server in turn."""
    return request.getfixturevalue(f"{request.param}_url")


@pytest.fixture
def database(tmp_path, request):
    """Return what opens databases; they are closed after the test, before they are dropped."""
    opened = []

    def open_one(url, *, branch_id=BRANCH, **options):
        made = Database(url, branch_id=branch_id, backup_dir=tmp_path / "backups", **options)
        made.open()
        opened.append(made)
        return made

    yield open_one
    for one in opened:
        one.close(CLOSE_TIMEOUT_S)
