"""Which fork server a worker gets, when a server ends, and why a worker starts cold."""

import sys
import time
from contextlib import closing, suppress

import gevent
import pytest

from cyme.hosting.supervisor.celery_multi import fork_server
from cyme.hosting.supervisor.celery_multi.fork_server import NotForked
from cyme.hosting.supervisor.celery_multi.fork_servers import ATTEMPTS_MAX, ForkServers
from cyme.models.application import ApplicationSource
from cyme.models.workers import CodeVersion
from cyme.values import replace
from cyme.worker_protocol import linux
from tests.doubles import recorder
from tests.hosting.supervisor.machine.fork_programs import ServerPrograms, send
from tests.launches import launch

SECRET = "hush-hush-hush"
SOURCE = ApplicationSource(celery_app="shop", python=sys.executable, env=(("ROLE", "mail"),))
VERSION = CodeVersion(source=SOURCE)


def launch_of(instance="w1", env=None, **changes):
    env = {"ROLE": "mail", "API_TOKEN": SECRET, **(env or {})}
    return launch("memory://", instance=instance, env=env, **changes)


@pytest.fixture
def programs(tmp_path):
    with closing(ServerPrograms(tmp_path)) as programs:
        yield programs


@pytest.fixture
def servers(tmp_path, programs, monkeypatch):
    monkeypatch.setattr(linux, "inherit_orphans", recorder(linux.inherit_orphans))
    monkeypatch.setattr(fork_server, "Child", recorder(fork_server.Child))
    servers = ForkServers(tmp_path, programs)
    yield servers
    servers.stop(60.0)


def fork(servers, wanted=None, **version):
    """Ask for a process, and return why it is no fork; empty if it is one."""
    with closing(servers.fork(wanted or launch_of(), replace(VERSION, **version), 600.0)) as made:
        return made.why_cold


# --- which server --------------------------------------------------------------------------------


def test_workers_that_differ_only_in_name_and_queues_share_a_server(servers, programs):
    assert fork(servers, launch_of("w1", {"CYME_QUEUES": "[1]"})) == ""
    assert fork(servers, launch_of("w2", {"CYME_QUEUES": "[2]"})) == ""
    assert programs.living() == [True]


@pytest.mark.parametrize(
    "changes",
    [
        {"env": {"ROLE": "web"}},
        {"python": "/opt/python"},
        {"workdir": "/srv/blog"},
        {"pool": "threads"},
    ],
)
def test_a_worker_that_loads_differently_gets_its_own_server(servers, programs, changes):
    fork(servers)
    fork(servers, launch_of("w2", **changes))
    assert programs.living() == [True, True]


@pytest.mark.parametrize("newer", [{"release": 2}, {"files": (("shop.py", 2),)}])
def test_new_code_replaces_the_server(servers, programs, newer):
    fork(servers)
    fork(servers, **newer)
    assert programs.living() == [False, True]


def test_a_restart_that_was_requested_after_the_load_replaces_the_server(servers, programs):
    fork(servers)
    fork(servers, not_before=time.monotonic())
    assert programs.living() == [False, True]


def test_a_start_whose_server_is_replaced_during_the_load_is_forked_by_the_next(
    servers, programs, monkeypatch
):
    monkeypatch.setattr(
        gevent.get_hub(), "handle_error", crash := recorder(gevent.get_hub().handle_error)
    )
    programs.hangs = True
    waiting = gevent.spawn(fork, servers)
    assert programs.living() == [True]
    programs.hangs = False
    fork(servers, launch_of("w2"), not_before=time.monotonic())
    assert (waiting.get(), programs.living()) == ("", [False, True])
    crash.assert_not_called()


@pytest.mark.parametrize("answer", [{"changed": "shop.py"}, None], ids=["changed", "silent"])
def test_a_server_that_does_not_fork_is_replaced(servers, programs, answer):
    fork(servers)
    programs.started[0].answer = answer
    assert (fork(servers), programs.living()) == ("", [False, True])


# --- the end of a server -------------------------------------------------------------------------


def test_a_server_ends_when_its_last_instance_is_gone(servers, programs):
    fork(servers, launch_of("w1"))
    fork(servers, launch_of("w2"))
    servers.forget("w1")
    assert programs.living() == [True]
    servers.forget("w2")
    assert programs.living() == [False]


def test_a_server_ends_with_its_branch(servers, programs):
    fork(servers)
    servers.stop(60.0)
    assert programs.living() == [False]


def test_a_forked_worker_is_a_process_of_its_own_that_outlives_its_server(
    servers, programs, tmp_path
):
    with closing(servers.fork(launch_of(), VERSION, 600.0)) as made:
        (program,) = programs.started
        send(program.forks[0], {})
        with (tmp_path / "worker.out").open("w") as output:
            worker = made.become_worker(tmp_path, output.fileno())
    servers.forget("w1")
    assert (programs.living(), program.is_released) == ([False], False)
    fork_server.Child.assert_called_once_with(program.answer["pid"])
    worker.abandon.assert_not_called()


def test_a_server_ends_after_its_life(servers, programs, monkeypatch):
    monkeypatch.setattr(fork_server, "LIFE_S", 0.0)
    with suppress(NotForked):
        fork(servers)
    assert 1 <= len(programs.started) <= ATTEMPTS_MAX
    assert not any(programs.living())


# --- cold starts ---------------------------------------------------------------------------------


def test_a_server_that_must_not_fork_becomes_one_worker_and_is_let_go(servers, programs, tmp_path):
    programs.hazard = f"a thread logs in with {SECRET}"
    with closing(servers.fork(launch_of(), VERSION, 600.0)) as made:
        assert made.why_cold.startswith("a thread logs in with ")
        assert SECRET not in made.why_cold
        with pytest.raises(NotForked, match="a thread logs in"):
            fork(servers, launch_of("w2"))
        (program,) = programs.started
        send(program.forks[0], {})
        with (tmp_path / "worker.out").open("w") as output:
            assert made.become_worker(tmp_path, output.fileno()) is program
    assert program.is_released


def test_an_application_that_needs_a_cold_start_is_not_loaded_again(servers, programs):
    programs.hazard = f"a thread logs in with {SECRET}"
    programs.can_work = False
    for _ in range(2):
        with pytest.raises(NotForked, match="a thread logs in with") as raised:
            fork(servers, needs_cold_start=True, not_before=time.monotonic())
        assert SECRET not in str(raised.value)
    assert programs.living() == [False]


def test_only_linux_has_fork_servers(servers, programs, monkeypatch):
    monkeypatch.setattr(linux, "HAS_PROC", False)
    with pytest.raises(NotForked, match="needs Linux"):
        fork(servers)
    assert programs.living() == []


# --- head starts ---------------------------------------------------------------------------------


def test_an_application_gets_one_head_start_which_ends_if_nobody_uses_it(servers, programs):
    with servers.head_start(launch_of("w1"), SOURCE), servers.head_start(launch_of("w2"), SOURCE):
        assert programs.living() == [True]
    assert programs.living() == [False]


@pytest.mark.parametrize(
    ("option", "living"),
    [(("--prefetch-multiplier", "2"), [True]), (("--include", "shop.mail"), [False, True])],
)
def test_a_head_start_serves_only_a_worker_with_the_same_imports(servers, programs, option, living):
    with servers.head_start(launch_of(), SOURCE):
        assert fork(servers, launch_of(options=[option])) == ""
    assert programs.living() == living


# --- senders -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("changes", "is_forked"),
    [
        ({}, True),
        ({"env": (*SOURCE.env, ("CELERY_BROKER_URL", "memory://"))}, True),
        ({"env": (*SOURCE.env, ("CELERY_BROKER_URL", "redis://other"))}, False),
        ({"env": ()}, False),
        ({"celery_app": "blog"}, False),
    ],
)
def test_a_server_forks_only_the_sender_of_its_application(
    servers, programs, tmp_path, changes, is_forked
):
    fork(servers)
    with (tmp_path / "channel").open("w") as channel:
        sender = programs.fork_sender(replace(SOURCE, **changes), channel.fileno())
    assert (sender is not None) is is_forked
