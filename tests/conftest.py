"""Settings of all tests, and the fixtures of the real servers."""

import logging
import os
import signal

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from tests.plugin import is_patched

# Each run tries the same values, so that a test fails for a change alone; and machines differ, so
# none has a deadline.
settings.register_profile(
    "cyme",
    derandomize=True,
    deadline=None,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("cyme")
# Hypothesis parses each loaded module of the project for constants to try, and has no setting for
# that. Beside a whole branch, the first test would pay for all modules, and the values would depend
# on the tests that ran before. The rules have a process of their own, and keep their constants.
if is_patched():
    providers.is_local_module_file = lambda _path: False

# The idle threads of rabbitmqctl spin by default, so it can take a minute on a busy machine.
os.environ.setdefault("RABBITMQ_CTL_ERL_ARGS", "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none")

# Where a shell runs the tests in its background they ignore Ctrl-C, and so would what they start.
signal.signal(signal.SIGINT, signal.default_int_handler)
# Under nohup, branches would ignore SIGHUP too. A handler, unlike SIG_IGN, is not inherited.
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)


@pytest.fixture(scope="session")
def rabbitmq_url():
    """Return the URL of a virtual host that belongs to this test process."""
    from tests import servers

    with servers.rabbitmq() as url:
        yield url


@pytest.fixture(scope="session")
def redis_url():
    """Return the URL of a Redis server that belongs to this test process."""
    from tests import servers

    with servers.redis_database() as url:
        yield url


@pytest.fixture
def postgres_url():
    """Return the URL of a PostgreSQL database that belongs to this test."""
    from tests import servers

    with servers.postgres_database() as url:
        yield url


@pytest.fixture
def mysql_url():
    """Return the URL of a MySQL database that belongs to this test."""
    from tests import servers

    with servers.mysql_database() as url:
        yield url


@pytest.fixture(scope="session", autouse=True)
def _no_service_of_this_machine():
    """Keep the command away from whatever listens on port 8000; its fallback is a closed port."""
    import socket

    with socket.socket() as closed, pytest.MonkeyPatch.context() as monkeypatch:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        monkeypatch.setattr("cyme.cli.discovery.DEFAULT_URL", url)
        yield


@pytest.fixture(autouse=True)
def _log_levels_end_with_the_test():
    """Undo the levels that a test sets, as they would hide records from the tests after it."""

    def levels():
        loggers = [logging.root, *logging.root.manager.loggerDict.values()]
        return {each: each.level for each in loggers if getattr(each, "level", None)}

    before = levels()
    yield
    for logger, _ in before.items() ^ levels().items():
        logger.setLevel(before.get(logger, logging.NOTSET))


@pytest.fixture
def accounts(monkeypatch):
    from tests.accounts import Accounts

    return Accounts(monkeypatch)


@pytest.fixture
def is_durable(monkeypatch):
    """Return whether a file or a directory was flushed to the disk at its present size."""
    sizes = {}

    def fsync(descriptor):
        status = os.fstat(descriptor)
        sizes[status.st_ino] = status.st_size

    def is_durable(path):
        return sizes.get(path.stat().st_ino) == path.stat().st_size

    monkeypatch.setattr(os, "fsync", fsync)
    return is_durable
