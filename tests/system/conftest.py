"""Fixtures of the tests that run the real program."""

import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from tests import servers
from tests.system.branches import Branch
from tests.system.marks import BROKERS
from tests.system.post_office import PostOffice
from tests.system.target import http_target

StartBranch = Callable[..., Branch]


@pytest.fixture
def room():
    """Yield a directory with a short path, for sockets have little room for one."""
    path = Path(tempfile.mkdtemp(prefix="cyme-"))
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def start_branch(room):
    """Yield a function that starts branches, which are gone with their workers afterwards."""
    branches = []

    def start(*arguments, name="branch1", **options):
        branch = Branch(room / name, arguments, name, **options)
        branches.append(branch)
        branch.start()
        return branch

    yield start
    for branch in branches:
        branch.clean_up()


@pytest.fixture
def redis_url():
    """Yield a Redis database for one story, because stories use the same names for queues."""
    with servers.redis_database() as url:
        yield url


@pytest.fixture(scope="module")
def rabbitmq_url():
    """Yield a virtual host for one file; one for each story would take too long to make."""
    with servers.rabbitmq() as url:
        yield url


@pytest.fixture(params=BROKERS)
def broker_url(request):
    """Return each broker in turn, for a story that reaches code that differs between them."""
    return request.getfixturevalue(f"{request.param}_url")


@pytest.fixture(params=BROKERS)
def empty_broker_url(request):
    """Yield each broker in turn, without the queues and exchanges that other tests have left."""
    server = servers.rabbitmq if request.param == "rabbitmq" else servers.redis_database
    with server() as url:
        yield url


@pytest.fixture
def open_post(request, start_branch, room, redis_url):
    """Yield a function that starts a branch with a :class:`PostOffice` on a kind of broker."""
    offices = []

    def open_it(broker="redis", **settings):
        url = request.getfixturevalue(f"{broker}_url")
        offices.append(PostOffice(start_branch(), room, url, redis_url, **settings))
        return offices[-1]

    yield open_it
    for office in offices:
        office.app.close()


@pytest.fixture
def target():
    """Yield a real HTTP server that records what it is asked."""
    with http_target() as server:
        yield server
