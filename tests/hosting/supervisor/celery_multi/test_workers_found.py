"""Real workers are found again and looked at, and their files read, rotated and discarded."""

import os
import re
import time

import gevent
import pytest

from cyme.errors import InvalidRequest
from cyme.hosting.supervisor.celery_multi import known_workers, log_rotation
from cyme.hosting.supervisor.celery_multi.log_rotation import LogLimits, _add_output
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.interpreter.programs import Interpreter
from cyme.models.workers import ProcessState
from cyme.values import replace
from tests.hosting.supervisor.celery_multi.ground import READY
from tests.waiting import eventually, millisecond

pytestmark = pytest.mark.redis


# --- find -------------------------------------------------------------------------------------


def lose_record(directory):
    (directory / "worker.json").unlink()


def damage_record(directory):
    (directory / "worker.json").write_text('{"pid": ')


def lose_all(directory):
    lose_record(directory)
    (directory / "worker.pid").unlink()


def test_a_branch_that_starts_anew_finds_its_workers(ground):
    instance, process = ground.start_ready()
    assert ground.branch().find(instance) == process
    assert ground.branch().find("never-started") is None
    unknown = replace(process, digest="")
    for lose in (lose_record, damage_record, lose_all):
        lose(ground.directory_of(instance))
        branch = ground.branch()
        assert branch.find(instance) == unknown
        assert ground.branch().find(instance) == unknown, "what was found is written down again"
    assert len(branch.observe(process).pids) == 2
    branch.signal(instance, process, "KILL")
    assert branch.observe(process).state is ProcessState.GONE
    assert branch.find(instance) is None


def test_names_orphans(ground):
    one, _ = ground.start()
    other, _ = ground.start()
    assert ground.branch().orphans([one]) == [other]
    assert ground.branch().orphans([one, other]) == []


def test_what_a_worker_was_given_is_kept_beside_who_it_is(ground):
    instance, process = ground.start()
    for name in (instance, "w1"):
        assert ground.multi.remembered(name) == (None, 0.0)
    ground.multi.remember("w1", queues={"a"}, start_took_s=1.0)
    assert ground.multi.remembered("w1") == (None, 0.0), "it has no worker"
    ground.multi.remember(instance, queues={"b", "a"}, start_took_s=90.0)
    after = ground.branch()
    assert after.remembered(instance) == ({"a", "b"}, 90.0)
    assert after.find(instance) == process


# --- files ------------------------------------------------------------------------------------


def test_a_worker_that_never_was_has_a_log_that_explains_why(ground):
    ground.multi.log("w1", "it has no\nbroker")
    lines = (ground.directory_of("w1") / "worker.log").read_text().splitlines()
    assert re.fullmatch(r"\[[-\d]{10} [:,\d]{12}: ERROR/cyme\] it has no broker", *lines)
    ground.directory_of("w2").write_text("no directory")
    ground.multi.log("w2", "nothing is raised")


def test_no_files_are_removed_while_logs_are_written(ground, monkeypatch):
    directory = ground.directory_of("w1")
    directory.mkdir(parents=True)
    (directory / "worker.out").write_text("last words\n")
    written, goes_on = os.pipe()
    begun = []

    def add_slowly(at, **how):
        begun.append(at)
        os.read(written, 1)
        _add_output(at, **how)

    monkeypatch.setattr(log_rotation, "_add_output", add_slowly)
    tending = gevent.spawn(ground.multi.tend_logs)
    eventually(lambda: begun)
    removing = gevent.spawn(ground.multi.discard, "w1")
    removing.join(0.2)
    is_there = (directory / "worker.out").exists()
    os.write(goes_on, b"1")
    gevent.joinall([tending, removing], timeout=10, raise_error=True)
    assert is_there
    assert not directory.exists()
    os.close(written)
    os.close(goes_on)


def test_discards_the_files_of_one_instance_alone(ground):
    for name in ("w1", "w2"):
        ground.directory_of(name).mkdir(parents=True)
        (ground.directory_of(name) / "worker.log").touch()
    ground.multi.discard("w1")
    assert not ground.directory_of("w1").exists()
    assert ground.directory_of("w2").exists()
    with pytest.raises(InvalidRequest):
        ground.multi.discard("..")
    assert ground.directory_of("w2").exists()


def test_the_log_of_what_moved_away_is_kept_for_a_week_or_until_it_is_back(ground, monkeypatch):
    wanted = ground.launch_idle()
    instance, process = ground.start(wanted)
    directory = ground.directory_of(instance)
    ground.multi.signal(instance, process, "KILL")
    ground.multi.discard(instance, keep_log=True)
    assert {path.name for path in directory.iterdir()} == {"worker.log", "worker.left"}
    ground.multi.tend_logs()
    assert (directory / "worker.log").exists()
    _, process = ground.start(wanted)
    assert not (directory / "worker.left").exists()
    ground.multi.signal(instance, process, "KILL")
    ground.multi.discard(instance, keep_log=True)
    monkeypatch.setattr(log_rotation, "LEFT_S", -1.0)
    ground.multi.tend_logs()
    assert not directory.exists()


@pytest.mark.long
def test_observing_costs_next_to_nothing(shared):
    looks = 400
    began = time.process_time()
    for _ in range(looks):
        shared.multi.observe(shared.process)
    each_s = (time.process_time() - began) / looks
    assert each_s < 0.5 * millisecond(), "20 instances every second must stay under 1 %"


def test_a_worker_and_its_pool_go_on_logging_when_the_log_is_rotated(shared):
    instance, directory = shared.instance, shared.directory_of(shared.instance)
    small = CeleryMulti(
        shared.directory, Interpreter(shared.directory, {}), log_limits=LogLimits(bytes_max=1)
    )
    small.tend_logs()
    assert READY in (directory / "worker.log.1").read_text()
    assert (directory / "worker.log").read_text() == ""
    shared.send(instance, "say", "hello")  # the main process logs its receipt, a child the words
    eventually(lambda: "said hello" in (directory / "worker.log").read_text(), 20)
    text = (directory / "worker.log").read_text()
    assert "received" in text
    assert "ForkPoolWorker" in text
    shared.send(instance, "print_raw", "bare words")
    eventually(lambda: "bare words" in (directory / "worker.out").read_text(), 20)
    shared.multi.tend_logs()
    assert "bare words" in (directory / "worker.log").read_text()


def test_those_of_many_instances_that_never_ran_are_looked_for_at_once(tmp_path, monkeypatch):
    looks = []
    monkeypatch.setattr(Processes, "carrying", lambda *_: looks.append(1) or {})
    monkeypatch.setattr(known_workers, "SCAN_KEPT_S", 60.0)
    multi = CeleryMulti(tmp_path, Interpreter(tmp_path, {}))
    for name in ("w1", "w2", "w3"):
        multi.log(name, "its application could not be loaded")
        assert multi.find(name) is None
    assert multi.orphans(["w1"]) == []
    assert looks == [1]
