"""A worker is ready while it consumes, and fails the liveness only if a restart would help."""

import os
import signal
import socket
from contextlib import ExitStack

import psutil
import pytest

from cyme.inside.worker.probes.server import CONNECTIONS_MAX
from tests.inside.attached.workers import attached_worker
from tests.proxy import FreezingProxy
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.processes, pytest.mark.timeout(180)]

BOTH = {"alive", "ready"}
FAILS = "the liveness probe fails"

#: Shortens the periods, logs each round of checks, and adds two faults.
QUICK = """
import cyme.attach
from celery.worker.control import control_command
from cyme.inside.worker.probes import addition, broker_checks, evidence
from cyme.worker_protocol import health

health.FAULT_S, evidence.SILENT_S, broker_checks.CHECK_TIMEOUT_S = 1, 3, 0.5
addition.REPORT_PERIOD_S, addition.BROKER_CHECK_PERIOD_S = 0.05, 0.25
addition.IDLE_CHECK_PERIOD_S = 0.75
addition.FAULTY_STOP_S = 1
addition.suspicion_of = lambda *seen: print("round") or evidence.suspicion_of(*seen)

@control_command()
def deafen(state):
    state.consumer.call_soon(lambda: state.consumer.task_consumer.cancel() or print("is deaf"))

@control_command()
def hang(state):
    state.consumer.call_soon(time.sleep, 600)
"""


def await_rounds(worker, count):
    before = worker.log.count("round")
    eventually(lambda: worker.log.count("round") >= before + count, 90)


def age_health_file(directory):
    (path,) = directory.glob("cyme-health-*")
    os.utime(path, (0, 0))


@pytest.mark.parametrize("pool", ["prefork", soak("gevent")])
@pytest.mark.long
def test_a_connected_worker_that_takes_nothing_fails_once_a_task_waits(url, tmp_path, pool):
    with attached_worker(url, tmp_path, "-P", pool, code=QUICK) as worker:
        worker.ask("deafen")
        worker.await_line("is deaf")
        await_rounds(worker, 8)
        assert FAILS not in worker.log
        worker.send("note", "a")
        eventually(lambda: worker.get("/alive") == 503, 30)
        ended = worker.probe("alive")
        assert (ended.returncode, "tasks wait in its queues" in ended.stdout) == (1, True)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("url", "pool"),
    [
        pytest.param("redis", "gevent", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "prefork", marks=pytest.mark.rabbitmq),
    ],
    indirect=["url"],
)
def test_a_loop_that_hangs_fails_only_while_the_broker_answers(url, tmp_path, pool):
    proxy = FreezingProxy(url)
    proxy.start()
    with ExitStack() as stack:
        stack.callback(proxy.stop)
        worker = stack.enter_context(attached_worker(proxy.url, tmp_path, "-P", pool, code=QUICK))
        worker.ask("hang")
        proxy.freeze()
        eventually(lambda: worker.passed() == {"alive"}, 30)
        await_rounds(worker, 6)
        assert FAILS not in worker.log
        proxy.thaw()
        worker.await_line("loop has stopped")
        eventually(lambda: worker.passed() == set(), 30)
        worker.process.terminate()
        assert worker.process.wait(30) == 1


@pytest.mark.redis
@pytest.mark.long
def test_a_pool_that_never_starts_is_not_ready_then_not_alive_and_ends_at_term(redis_url, tmp_path):
    code = f"""{QUICK}
from celery.signals import worker_process_init
evidence.TRANSITION_S = app.conf.worker_proc_alive_timeout = 2
worker_process_init.connect(lambda **_: time.sleep(600), weak=False)
"""
    with attached_worker(redis_url, tmp_path, code=code) as worker:
        eventually(lambda: "No process" in worker.probe("ready").stdout, 30)
        assert worker.passed() == {"alive"}
        worker.send("note", "a")
        worker.await_line("its pool starts none")
        eventually(lambda: worker.passed() == set(), 30)
        worker.process.terminate()
        worker.process.wait(30)


@pytest.mark.soak
@pytest.mark.redis
def test_a_rate_limit_is_no_fault(redis_url, tmp_path):
    with attached_worker(redis_url, tmp_path, code=f"{QUICK}note.rate_limit = '1/h'") as worker:
        for word in range(10):
            worker.send("note", word)
        worker.await_line("ran 0")
        await_rounds(worker, 10)
        assert FAILS not in worker.log


@pytest.mark.redis
@pytest.mark.parametrize("pool", ["solo", soak("threads"), soak("gevent"), soak("eventlet")])
def test_a_task_that_blocks_all_threads_fails_no_probe(redis_url, tmp_path, pool):
    with attached_worker(redis_url, tmp_path, "-P", pool) as worker:
        worker.send("block")
        eventually((tmp_path / "fifo").exists, 30)
        age_health_file(tmp_path)
        assert (worker.passed(), worker.probe("ready").returncode) == (BOTH, 0)


@pytest.mark.redis
def test_a_frozen_and_a_killed_worker_fail_and_the_server_ends(redis_url, tmp_path):
    with attached_worker(redis_url, tmp_path, "-P", "threads") as worker:
        eventually(lambda: worker.passed() == BOTH, 30)
        worker.process.send_signal(signal.SIGSTOP)
        eventually(lambda: psutil.Process(worker.process.pid).status() == "stopped", 30)
        eventually(lambda: age_health_file(tmp_path) or not worker.passed(), 30)
        worker.process.kill()
        eventually(lambda: worker.get("/alive") is None, 30)
        ended = worker.probe("alive")
        assert (ended.returncode, ended.stdout) == (1, "No attached worker runs here.\n")


@pytest.mark.redis
def test_idle_connections_and_an_emptied_directory_disturb_no_probe(redis_url, tmp_path):
    with attached_worker(redis_url, tmp_path) as worker, ExitStack() as stack:
        for _ in range(CONNECTIONS_MAX + 5):
            stack.enter_context(socket.create_connection(("127.0.0.1", worker.port), 30))
        next(tmp_path.glob("cyme-health-*")).unlink()
        eventually(lambda: worker.passed() == BOTH, 30)
        assert (worker.get("/"), worker.probe("well").returncode) == (404, 2)


@pytest.mark.soak
@pytest.mark.redis
def test_a_wrong_address_is_logged_and_the_command_still_works(redis_url, tmp_path):
    with attached_worker(redis_url, tmp_path, CYME_PROBE_ADDRESS="http") as worker:
        assert "CYME_PROBE_ADDRESS=http: the value must be PORT or HOST:PORT" in worker.log
        eventually(lambda: worker.probe("ready").returncode == 0, 30)
