"""A worker for all tests of a broker, and a gateway for each."""

import os
import sys

import pytest

from cyme.branch.system_clock import SystemClock
from cyme.brokers.tasks.application import ApplicationTasks
from cyme.interpreter.programs import Interpreter
from cyme.models.application import ApplicationSource
from tests.brokers.tasks.ground import Gateway, Worker, queue, running, unique
from tests.system.target import http_target


@pytest.fixture(scope="module")
def work(url, tmp_path_factory):
    """Yield a queue that a worker consumes from."""
    consumed = queue(unique("work"))
    with running(Worker(url, tmp_path_factory.mktemp("worker"), [consumed])):
        yield consumed


@pytest.fixture
def idle():
    """Return a queue that nobody consumes from."""
    return queue(unique("idle"))


@pytest.fixture
def make_gateway(url, request):
    """Return what makes gateways, to the real broker or through a proxy to it."""

    def make(at=url, **arguments):
        gateway = Gateway(at, **arguments)
        request.addfinalizer(gateway.stop)
        return gateway

    return make


@pytest.fixture
def gateway(make_gateway):
    return make_gateway()


@pytest.fixture(scope="module")
def target():
    with http_target() as target:
        yield target


@pytest.fixture
def load(tmp_path, request):
    """Return what has an application ``shop`` of some code and environment asked."""

    def make(code, settings=(), **env):
        (tmp_path / "shop.py").write_text(code)
        source = ApplicationSource(
            celery_app="shop",
            python=sys.executable,
            workdir=str(tmp_path),
            env=tuple(env.items()),
            settings=settings,
        )
        inherited = {**os.environ, "CYME_BROKER": "redis://:hush@h/"}
        application = ApplicationTasks(source, Interpreter(tmp_path, inherited), SystemClock())
        request.addfinalizer(application.stop)
        return application

    return make
