"""``cyme dev`` gives its loop what the options and the project's files state."""

import os
import signal
from types import SimpleNamespace

import pytest

from cyme.branch import registry
from cyme.cli.dev import foreground, saves
from cyme.cli.dev.branch import DevBranch
from cyme.cli.dev.transcript import Transcript
from cyme.cli.exits import Exit
from cyme.cli.project.interpreters import Interpreter
from tests.cli.dev.projects import write
from tests.cli.dev.test_branch import running_in
from tests.cli.replies import piped

APP = "app = Celery()\n"


@pytest.fixture
def project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    return tmp_path / "project"


@pytest.fixture(autouse=True)
def loops(answer, monkeypatch):
    """The parts of each loop. The user presses Ctrl-C as soon as one runs."""
    loops = []

    def interrupted():
        raise KeyboardInterrupt

    def loop(**parts):
        loops.append(SimpleNamespace(**parts, run=interrupted))
        return loops[-1]

    answer(DevBranch, "start", running_in("dev"))
    monkeypatch.setattr(foreground, "DevLoop", loop)
    return loops


@pytest.fixture
def dev(cli, loops, project):
    """Return a function that runs the command among some files, and returns the loop's parts."""

    def dev(files, options=""):
        write(project, files)
        output = cli(f"dev {options}", code=Exit.INTERRUPTED).out
        return SimpleNamespace(**vars(loops[0]), output=output)

    return dev


@pytest.mark.parametrize(
    ("options", "refusal"),
    [
        ("--env-file missing.env", "--env-file: missing.env is not a file."),
        ("--worker-command shop -A shop", "Leave out -A."),
    ],
)
def test_a_wrong_option_starts_nothing(cli, loops, project, options, refusal):
    write(project, {"shop.py": APP})
    assert refusal in cli(f"dev {options}", code=Exit.USAGE).err
    assert loops == []


def test_a_user_without_a_home_is_asked_for_a_directory(cli, answer, project):
    write(project, {"shop.py": APP})
    answer(registry, "state_dir", None)
    assert "Name a directory with --state-dir." in cli("dev", code=Exit.USAGE).err


def test_further_queues_may_have_spaces_and_stray_commas(dev):
    assert dev({"shop.py": APP}, "-Q 'mails, ,pdf,'").queues == ["mails", "pdf"]


def test_only_the_env_files_that_are_not_read_are_named_as_unused(dev):
    loop = dev({"shop.py": APP, ".env": "", ".env.local": ""}, "--env-file .env.local")
    assert loop.other_env_files == [".env"]


def test_an_empty_env_file_option_reads_and_watches_nothing(dev, project, monkeypatch):
    monkeypatch.setattr(saves, "FILE_SCAN_PAUSE_S", 0.0)
    monkeypatch.setattr(saves, "PAUSE_FACTOR", 0.0)
    loop = dev({"shop.py": APP, ".env": "A=1"}, "--env-file ''")
    os.utime(project, (1, 1))  # as when a task creates a file
    assert (loop.other_env_files, loop.saves.look()) == ([".env"], "")


def test_the_env_file_beside_the_application_fills_in_its_worker_command(dev):
    files = {
        "backend/shop.py": APP,
        "backend/requirements.txt": "",
        "backend/.env": "POOL=threads",
        "start": "celery -A shop worker -P ${POOL:-solo}",
    }
    assert dev(files).pool == {"pool": "threads"}


def test_an_option_wins_over_the_application_of_the_table(dev):
    table = '[tool.cyme]\ncelery-app = "shop"\n[[tool.cyme.workers]]\npool = "solo"'
    loop = dev({"shop.py": APP, "jobs.py": APP, "pyproject.toml": table}, "-A jobs")
    assert loop.reading.application.celery_app == "jobs"


def test_a_pool_of_production_that_is_not_installed_is_left_out(dev, answer):
    answer(Interpreter, "fails_at", True)
    loop = dev({"shop.py": APP, "start": "celery -A shop worker -P gevent -c 500"})
    assert loop.pool == {}
    assert "start has the pool gevent, which is not installed" in loop.output


def test_ctrl_c_during_the_stop_for_new_variables_starts_no_new_branch(
    cli, answer, project, monkeypatch
):
    def stop(_branch, _may_wait):
        signal.getsignal(signal.SIGINT)(signal.SIGINT, None)

    write(project, {"shop.py": APP})
    starts = answer(DevBranch, "start", running_in("dev"), KeyboardInterrupt())
    monkeypatch.setattr(foreground, "DevLoop", lambda **_: SimpleNamespace(run=lambda: None))
    monkeypatch.setattr(DevBranch, "stop", stop)
    cli("dev", code=Exit.INTERRUPTED)
    assert len(starts) == 1


def test_a_line_of_the_banner_reaches_a_pipe_at_once(session, monkeypatch):
    arrived = piped(monkeypatch, "stdout")
    Transcript(session).fact("queues", "celery")
    assert arrived.getvalue() == b"queues       celery\n"
