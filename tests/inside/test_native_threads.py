"""Among greenlets, a native thread takes none of their locks, and still keeps a blocked worker."""

import os
import sys
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from redis import Redis

from benchmarks.environments import cached_python, create_venv
from tests import servers
from tests.inside.attached.workers import attached_worker
from tests.own_servers import redis_over_tls
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.long, pytest.mark.timeout(400)]

TRACERS = ("sentry-sdk", "opentelemetry-sdk", "opentelemetry-instrumentation-redis")

#: It notes each lock of a greenlet that another thread takes, in the file ``faults``.
WATCHED_LOCKS = """
import sys, threading, traceback, _thread
import cyme.attach
from cyme.inside.worker.native_threads import native

get_ident = native(_thread, "get_ident")
main = get_ident()
if "eventlet" in sys.modules:
    from eventlet.semaphore import Semaphore as Lock
else:
    from gevent.thread import LockType as Lock

def acquire(lock, *args, acquire=Lock.acquire, **options):
    if get_ident() != main:
        with open("faults", "a") as faults:
            traceback.print_stack(file=faults)
    return acquire(lock, *args, **options)

Lock.acquire = Lock.__enter__ = acquire

@app.task(name="fail")
def fail():
    note.apply_async(["next"], queue=fail.request.delivery_info["routing_key"])
    raise ValueError("no answer")

@app.task(name="spin")
def spin():
    print("spins")
    while not os.path.exists("go"):
        native(time, "sleep")(0.05)
"""

QUICK_STAND_IN = """
from cyme.inside.worker.fetching import stand_in
stand_in.STAND_IN_AFTER_S = 0.5
"""

#: Neither sends anything.
TRACING = """
import sentry_sdk
from opentelemetry import trace
from opentelemetry.instrumentation.redis import RedisInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

class Nowhere(sentry_sdk.transport.Transport):
    def capture_envelope(self, envelope):
        pass

sentry_sdk.init("http://key@127.0.0.1:9/1", transport=Nowhere, traces_sample_rate=1.0)
provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(InMemorySpanExporter(), max_export_batch_size=1))
trace.set_tracer_provider(provider)
RedisInstrumentor().instrument()
"""


@pytest.fixture(scope="module")
def tracers():
    """Return a directory with Sentry's SDK and OpenTelemetry."""
    servers.require_package_index()
    create = partial(create_venv, Path(sys.executable))
    python = cached_python("tracers", sys.executable, create, TRACERS)
    return str(next(python.parents[1].glob("lib/*/site-packages")))


@contextmanager
def green_worker(url, directory, pool, code, path=""):
    path = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), path]))
    options = ("-P", pool, "-c", "5", "-l", "DEBUG")
    with attached_worker(url, directory, *options, code=code, PYTHONPATH=path) as worker:
        yield worker
    faults = directory / "faults"
    assert not faults.exists(), faults.read_text()[:5000]


def assert_renewed_while_blocked(worker, client, directory):
    def expiry():
        marks = client.zrange("unacked.cyme", 0, -1, withscores=True)
        return max(at for mark, at in marks if worker.node in mark.decode())

    worker.send("spin")
    worker.await_line("] spins")
    for _ in range(3):
        before = expiry()
        eventually(lambda before=before: expiry() > before, 8)
    (directory / "go").touch()


@pytest.mark.parametrize(
    ("pool", "broker"),
    [("eventlet", "redis"), soak("gevent", "redis"), soak("eventlet", "rabbitmq")],
)
def test_no_native_thread_takes_a_lock_of_the_log_or_of_a_tracer(
    request, tmp_path, tracers, pool, broker
):
    url = request.getfixturevalue(f"{broker}_url")
    code = WATCHED_LOCKS + TRACING + QUICK_STAND_IN
    with green_worker(url, tmp_path, pool, code, tracers) as worker:
        for _ in range(10):
            worker.send("fail")
        eventually(lambda: worker.log.count("] ran next") == 10, 60)
        if broker == "redis":
            with Redis.from_url(url) as client:
                assert_renewed_while_blocked(worker, client, tmp_path)
        outbox = worker.ask("stats")["cyme_outbox"]
        assert not any(outbox[name] for name in outbox if name != "waiting_events")


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["gevent", "eventlet"])
def test_a_blocked_worker_keeps_its_mark_over_tls_and_with_a_login(tmp_path, pool):
    with redis_over_tls(tmp_path) as (port, authority):
        client = Redis(port=port, db=3, ssl=True, ssl_ca_certs=str(authority))
        client.execute_command("ACL", "SETUSER", "shop", "on", ">hush", "~*", "&*", "+@all")
        url = (
            f"rediss://shop:hush@localhost:{port}/3?ssl_cert_reqs=required&ssl_ca_certs={authority}"
        )
        client.execute_command("ACL", "SETUSER", "default", "-eval", "-evalsha")
        with client, green_worker(url, tmp_path, pool, WATCHED_LOCKS + QUICK_STAND_IN) as worker:
            assert_renewed_while_blocked(worker, client, tmp_path)
