"""What a forked worker must not share with the others."""

import gc
import posix
from types import SimpleNamespace
from uuid import uuid4

import kombu.common
import pytest
import redis

from cyme.inside.programs.fork_server import connections, identity
from tests.doubles import double, stub
from tests.programs.processes import module


@pytest.fixture
def process(monkeypatch, capfd):
    """It has loaded only Kombu, and its output is buffered."""
    with open(1, "w", closefd=False) as output:
        modules = {"kombu.common": kombu.common}
        process = SimpleNamespace(modules=modules, stdout=output, stderr=output, objects=[])
        monkeypatch.setattr(identity, "posix", double(posix))
        for each in (identity, connections):
            monkeypatch.setattr(each, "sys", process)
            monkeypatch.setattr(each, "gc", double(gc, get_objects=lambda: process.objects))
        yield process


def test_the_log_of_a_worker_begins_with_the_output_of_loading(app, process):
    process.stdout.write("loading the shop")
    identity.Inheritance(app, []).redirect_output(99)
    identity.posix.write.assert_called_once_with(1, b"loading the shop")


def test_only_the_queue_of_a_broadcast_gets_a_new_name(app, process):
    name = f"orders.{uuid4()}"
    process.objects += [kombu.common.Broadcast("news", queue=name), kombu.Queue(name)]
    identity.Inheritance(app, []).make_private()
    assert [each.name == name for each in process.objects] == [False, True]


def test_each_pool_of_a_loaded_library_is_closed_in_its_own_way(process):
    class QueuePool:
        def dispose(self):
            """As in SQLAlchemy."""

    process.modules["redis.connection"] = redis.connection
    process.modules["sqlalchemy.pool"] = module("pool", QueuePool=QueuePool)
    process.objects += ["no pool", redis.ConnectionPool(), QueuePool()]
    disconnect = stub(process.objects[1], "disconnect")
    dispose = stub(process.objects[2], "dispose")
    connections.close_connections()
    disconnect.assert_called_once_with(inuse_connections=False)
    dispose.assert_called_once_with()
