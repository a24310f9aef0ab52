"""Brokers that go away, hang and come back."""

from urllib.parse import urlsplit, urlunsplit

import pytest

from tests.system.proxy import proxy_to
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

PATIENCE = (
    *("--sup-interval", "1"),
    *("--unresponsive-after", "3"),
    *("--wait-after-broker-revived", "10"),
)


@pytest.fixture
def proxy(broker_url):
    parts = urlsplit(broker_url)
    with proxy_to(str(parts.hostname), parts.port or 0) as proxy:
        yield proxy


def through(proxy, url):
    parts = urlsplit(url)
    login, at, _ = parts.netloc.rpartition("@")
    return urlunsplit(parts._replace(netloc=f"{login}{at}127.0.0.1:{proxy.port}"))


def state(branch, name):
    return branch.instance("foo", name)["state"]


@pytest.mark.soak
def test_an_outage_restarts_nothing_and_harms_no_other_broker(start_branch, proxy, broker_url):
    proxy.cut()
    branch = start_branch(*PATIENCE)
    branch.put("/foo/instances/near/")
    branch.put("/foo/instances/far/", broker=through(proxy, broker_url))
    eventually(lambda: "broker" in str(branch.instance("foo", "far")["reason"]), 20)
    assert state(branch, "far") == "pending"
    assert branch.worker_processes("far") == []
    proxy.mend()
    branch.running("foo", "far")
    branch.running("foo", "near")
    far, near = branch.main_pid("foo", "far"), branch.main_pid("foo", "near")

    for fault in (proxy.cut, proxy.hang):
        fault()
        eventually(lambda: state(branch, "far") == "unknown", 30)
        other = f"beside-{fault.__name__}"
        branch.put(f"/foo/instances/{other}/", pool="solo")
        branch.running("foo", other)
        assert state(branch, "near") == "running"
        assert state(branch, "far") == "unknown"
        assert branch.get("/ping/") == {"ok": "pong"}

        proxy.mend()
        eventually(lambda: state(branch, "far") == "running", 60)
        assert branch.main_pid("foo", "far") == far
        assert branch.main_pid("foo", "near") == near
        assert branch.instance("foo", "far")["restarts"] == 0
