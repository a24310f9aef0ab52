"""A server and its files are its owner's alone."""

import os

import psutil
import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from cyme.errors import EmbeddedBrokerFailed
from tests.brokers.embedded.servers import TIMEOUT_S, ensured


def test_listens_on_loopback_only_and_wants_the_password(make):
    service = ensured(make())
    listening = [
        connection.laddr
        for connection in psutil.Process(service.pid).net_connections()
        if connection.status == psutil.CONN_LISTEN
    ]
    assert listening == [("127.0.0.1", service.broker.port)]
    with pytest.raises(redis.AuthenticationError):
        redis.Redis(port=service.broker.port, retry=Retry(NoBackoff(), 0)).ping()


def test_shows_its_password_to_its_owner_alone(make, tmp_path, caplog):
    with caplog.at_level("DEBUG"):
        service = ensured(make())
    password = service.broker.password
    assert len(password) >= 32
    assert password not in " ".join(psutil.Process(service.pid).cmdline())
    assert password not in repr(psutil.Process(service.pid).environ())
    assert password not in caplog.text
    assert password not in repr(service)
    directory = tmp_path / "state" / "main"
    assert directory.stat().st_mode & 0o777 == 0o700


def test_its_files_are_its_owners_whatever_the_umask(make, tmp_path):
    before = os.umask(0)
    try:
        redis.Redis.from_url(ensured(make()).broker.url).set("key", "value")
    finally:
        os.umask(before)
    state = tmp_path / "state"
    made = [state, *state.rglob("*")]
    assert any(file.parent.name == "appendonlydir" for file in made)
    assert [file for file in made if file.stat().st_mode & 0o077] == []


def test_who_knows_the_password_cannot_change_the_server(make):
    client = redis.Redis.from_url(ensured(make()).broker.url)
    for command in (
        "CONFIG SET bind 0.0.0.0",
        "DEBUG SLEEP 0",
        "MODULE LIST",
        "REPLICAOF 127.0.0.1 1",
        "SLAVEOF 127.0.0.1 1",
        "MIGRATE 127.0.0.1 1 key 0 10",
        "ACL WHOAMI",
    ):
        with pytest.raises(redis.ResponseError, match="unknown command"):
            client.execute_command(*command.split())


def test_leaves_the_environment_of_the_branch_behind(make, tmp_path, monkeypatch):
    monkeypatch.setenv("SOME_SECRET", "its value")
    telling = tmp_path / "telling-server"
    telling.write_text("#!/bin/sh\n/usr/bin/printenv SOME_SECRET\necho that was all\n")
    telling.chmod(0o700)
    with pytest.raises(EmbeddedBrokerFailed, match="that was all") as caught:
        make(program=telling).ensure(TIMEOUT_S)
    assert "its value" not in caught.value.detail
