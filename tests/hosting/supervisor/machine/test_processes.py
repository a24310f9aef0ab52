"""A process is found, measured and signalled only as the one that it is."""

import os
import signal
import threading

import psutil
import pytest

from cyme.hosting.supervisor.celery_multi.own_workers import LocalOwnWorkers
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.values import replace
from cyme.worker_protocol import linux
from cyme.worker_protocol.sessions.identity import Identity
from tests.doubles import recorder


def test_a_variable_is_read_by_its_whole_name(table):
    process = table.add(env={"OLD_ROLE": "web", "ROLE": "mail"})
    assert Processes().variable(process.pid, "ROLE") == "mail"


def test_only_processes_with_an_accepted_value_carry_a_variable(table):
    table.add(env={})
    table.add(env={"ROLE": "web"})
    mail = table.add(env={"ROLE": "mail"})
    assert Processes().carrying("ROLE", lambda value: value == "mail") == {mail: "mail"}


def test_all_processes_are_read_outside_the_event_loop(table):
    table.add(env={"ROLE": "web"})
    threads = []
    Processes().carrying("ROLE", lambda _: threads.append(threading.get_native_id()))
    (thread,) = threads
    assert thread != threading.get_native_id()


def test_a_zombie_is_gone(table):
    assert not Processes().is_alive(table.add(state="Z"))


@pytest.mark.parametrize("other", [{"started": 99.0}, {"boot_id": "earlier"}])
def test_a_process_with_a_reused_pid_gets_no_signal(table, other):
    process = table.add()
    assert not Processes().send(replace(process, **other), signal.SIGTERM)
    assert table.signals == []
    assert Processes().send(process, signal.SIGTERM)
    assert table.signals == [(process.pid, "SIGTERM")]


def test_the_killing_ends_with_the_first_search_that_finds_nothing(table):
    search = recorder(list, side_effect=[[table.add()], [table.add()], []])
    assert Processes().kill_all(search) == 2


def test_shared_pages_count_in_proportion(table):
    process = table.add()
    table.file(process, "smaps_rollup").write_text("Rss: 900 kB\nPss: 300 kB\n")
    assert Processes().proportional_memory([process.pid]) == {process.pid: 300 * 1024}


def test_a_machine_without_proc_gets_its_facts_from_psutil(monkeypatch):
    monkeypatch.setattr(linux, "HAS_PROC", False)
    monkeypatch.setattr(linux, "read_proc", recorder(linux.read_proc, side_effect=OSError))
    monkeypatch.setattr(psutil.Process, "environ", lambda _: {"ROLE": "mail"})
    processes = Processes()
    assert processes.variable(os.getpid(), "ROLE") == "mail"
    assert processes.identify(os.getpid()).pid == os.getpid()


def identity_of(process, **changes):
    own = {"pid": process.pid, "leader": process.pid, "started": int(process.started)}
    return Identity.of_this_process("w1@b1")._replace(**own | changes)


def test_a_worker_is_proved_dead_only_when_its_session_is_empty(table):
    main = table.add()
    pool = table.add(parent=main)
    own = LocalOwnWorkers("b1")
    table.end(main)
    assert own.proof_of_death(identity_of(main)) == ""
    table.end(pool)
    assert own.proof_of_death(identity_of(main)) == "ended"


@pytest.mark.parametrize(
    ("changes", "proof"),
    [
        ({"boot": "earlier"}, "rebooted"),
        ({"boot": "earlier", "node": "w1@b2"}, ""),
        ({"boot": "earlier", "host": "other"}, ""),
        ({"namespace": "other", "started": -1}, "rebooted"),
        ({"namespace": "other", "started": 99}, ""),
    ],
)
def test_a_worker_that_this_branch_cannot_see_is_dead_only_if_it_ran_here(table, changes, proof):
    table.add("init", pid=1)
    main = table.add()
    table.end(main)
    assert LocalOwnWorkers("b1").proof_of_death(identity_of(main, **changes)) == proof
