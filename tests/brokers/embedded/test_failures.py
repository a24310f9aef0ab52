"""What stands in the way of a server is explained."""

import os
import signal
import time

import pytest

from cyme.brokers.embedded import broker
from cyme.brokers.embedded.broker import EmbeddedBroker
from cyme.brokers.embedded.directory import BrokerDirectory
from cyme.brokers.embedded.service import EmbeddedState
from cyme.errors import EmbeddedBrokerFailed
from tests.brokers.embedded.servers import TIMEOUT_S, ensured


def test_leaves_a_silent_server_alone_and_reports_it(make, monkeypatch):
    monkeypatch.setattr(broker, "PING_TIMEOUT_S", 0.1)
    embedded = make()
    service = ensured(embedded)
    os.kill(service.pid, signal.SIGSTOP)
    assert embedded.status().state is EmbeddedState.SILENT
    with pytest.raises(EmbeddedBrokerFailed, match=r"does not answer in time(?s:.)*broker stop"):
        embedded.ensure(0.3)
    os.kill(service.pid, signal.SIGCONT)
    assert ensured(embedded).pid == service.pid


def test_a_failed_start_shows_the_end_of_the_log(make, tmp_path):
    broken = tmp_path / "broken-server"
    broken.write_text("#!/bin/sh\necho 'out of luck'\nexit 1\n")
    broken.chmod(0o700)
    with pytest.raises(EmbeddedBrokerFailed, match=r"ended right after(?s:.)*out of luck"):
        make(program=broken).ensure(TIMEOUT_S)


def test_a_program_that_cannot_be_run_is_named(make, tmp_path):
    with pytest.raises(EmbeddedBrokerFailed, match="missing-server cannot be run"):
        make(program=tmp_path / "missing-server").ensure(TIMEOUT_S)


def test_an_unusable_directory_is_named(tmp_path):
    (tmp_path / "state").write_text("a file")
    embedded = EmbeddedBroker(tmp_path / "state", "main")
    for attempt in (lambda: embedded.ensure(1.0), embedded.status, lambda: embedded.stop(1.0)):
        with pytest.raises(EmbeddedBrokerFailed, match="state/main"):
            attempt()


def test_does_not_wait_for_ever_for_another_branch(make, tmp_path):
    directory = BrokerDirectory(tmp_path / "state" / "main")
    with (
        directory.locked(time.monotonic()),
        pytest.raises(EmbeddedBrokerFailed, match="Another branch"),
    ):
        make().ensure(0.1)
