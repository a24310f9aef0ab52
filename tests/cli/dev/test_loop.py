"""The loop of ``cyme dev`` keeps one worker on the saved code, and says why it cannot."""

from concurrent.futures import Future
from types import SimpleNamespace

import pytest

from cyme.cli.dev import loop as module
from cyme.cli.dev.branch import DevBranch
from cyme.cli.dev.findings import Findings
from cyme.cli.dev.loop import DevLoop
from cyme.cli.dev.saves import Saves
from cyme.cli.dev.transcript import Transcript
from cyme.cli.exits import CommandFailed
from cyme.cli.project.interpreters import Interpreter
from cyme.client import App, Apps, Client, Instances, Queues, Schedule, Schedules
from cyme.client.replies.releases import ApplicationInfo
from tests.cli.dev.projects import read, write
from tests.cli.replies import instance, model
from tests.doubles import double
from tests.support import FakeClock

PYTHON = Interpreter("/shop/.venv/bin/python", "the project's environment")
SHOP = "app = Celery()\nexport.apply_async(queue='celery')\nexport.apply_async(queue='pdf')"


def loaded(broker_origin="application", **members):
    settings = [
        {"name": "broker_url", "value": "redis://mq", "origin": broker_origin},
        {"name": "worker_concurrency", "origin": "application"},
    ]
    usual = {"queues": [{"name": "celery"}], "tasks": ["shop.add"], "restart_order": "start-first"}
    return ApplicationInfo({"settings": settings, **usual, **members})


class Dev:
    """Runs the loop until Ctrl-C, and notes its requests as ``steps``."""

    def __init__(self, answer, capfd, parts):
        self.steps = []
        self.loads = [loaded()]
        self.hanging_loads = 0
        self._answer = answer
        self._capfd = capfd
        self._parts = parts

    def run(self, *saves, **changes):
        """Return the output. ``saves`` are what each look at the files finds."""
        self._answer(Saves, "look", *saves or [""], KeyboardInterrupt())
        with pytest.raises(KeyboardInterrupt):
            self.loop(**changes).run()
        return self._capfd.readouterr().out

    def loop(self, **changes):
        return DevLoop(**self._parts | changes)

    def thread(self, *, target, **_):
        self.hanging_loads -= 1
        return SimpleNamespace(start=target if self.hanging_loads < 0 else lambda: None)

    def load(self):
        self.steps.append("load")
        return self.loads.pop(0) if self.loads[1:] else self.loads[0]

    def write(self, name, parameters):
        self.steps.append(f"{'run' if parameters['is_enabled'] else 'stop'} {name}")

    def delete(self, name, nowait=False):
        self.steps.append(f"{'drop' if nowait else 'wait for the end of'} {name}")


@pytest.fixture
def dev(answer, session, capfd, monkeypatch, tmp_path):
    transcript = Transcript(session)
    parts = {
        "client": Client("http://127.0.0.1:1"),
        "branch": double(DevBranch, home=tmp_path, log_of=lambda name: tmp_path / f"{name}.log"),
        "transcript": transcript,
        "findings": double(Findings),
        "saves": Saves(tmp_path),
        "reading": read(write(tmp_path, {"shop.py": SHOP, "uv.lock": ""})),
        "interpreter": PYTHON,
        "pool": {},
        "queues": [],
        "other_env_files": [],
        "terminal": None,
        "sends_schedules": False,
        "shows_password": False,
        "has_new_variables": lambda: False,
    }
    dev = Dev(answer, capfd, parts)
    clock = FakeClock()
    time = SimpleNamespace(monotonic=clock.monotonic, sleep=lambda _seconds: clock.advance(2.0))
    futures = SimpleNamespace(Future=Future, wait=lambda *_: clock.advance(2.0))
    monkeypatch.setattr(module, "time", time)
    monkeypatch.setattr(module, "futures", futures)
    monkeypatch.setattr(module, "threading", SimpleNamespace(Thread=dev.thread))
    monkeypatch.setattr(App, "application", dev.load)
    monkeypatch.setattr(Instances, "write", dev.write)
    monkeypatch.setattr(Instances, "delete", dev.delete)
    answer(Instances, "get", instance("dev-1", pids=[7]))
    answer(Apps, "write", None)
    yield dev
    transcript.close()


def test_the_worker_starts_while_the_settings_are_read(dev):
    assert "The worker is ready" in dev.run()
    assert dev.steps == ["run dev-1", "load", "run dev-1"]


def test_a_save_stops_the_worker_before_the_next_one_loads_and_does_not_wait_for_its_end(dev):
    assert "shop.py changed; reloading" in dev.run("", "shop.py")
    assert dev.steps[3:] == ["stop dev-1", "drop dev-1", "run dev-2", "load", "run dev-2"]


def test_an_app_that_stops_first_keeps_its_instance(dev):
    dev.loads = [loaded(restart_order="stop-first")]
    dev.run("", "shop.py")
    assert dev.steps[3:] == ["stop dev-1", "run dev-1", "load", "run dev-1"]


def test_a_save_of_new_variables_ends_the_loop(dev, answer):
    answer(Saves, "look", ".env", AssertionError("the loop goes on"))
    dev.loop(has_new_variables=lambda: True).run()
    assert dev.steps == ["run dev-1", "load", "run dev-1"]


def test_a_save_interrupts_a_load_that_hangs_and_the_log_appears_meanwhile(dev, tmp_path):
    (tmp_path / "dev-1.log").write_text("importing pandas\n")
    dev.hanging_loads = 1
    first, second, *_ = dev.run("shop.py").splitlines()
    assert first == "importing pandas"
    assert second.endswith("shop.py changed; reloading")
    assert dev.steps[:4] == ["run dev-1", "stop dev-1", "run dev-1", "load"]


def test_a_slow_load_is_waited_for(dev):
    dev.loads = [ApplicationInfo({"is_loading": True}), loaded()]
    output = dev.run()
    assert output.count("The application is still loading.") == 1
    assert "The worker is ready" in output


def test_a_branch_that_has_ended_ends_the_loop(dev, answer):
    answer(Saves, "look", AssertionError("the loop goes on"))
    branch = double(DevBranch, **{"check.side_effect": CommandFailed("The branch has ended.")})
    with pytest.raises(CommandFailed, match="The branch has ended"):
        dev.loop(branch=branch).run()


def test_the_options_of_the_pool_are_arguments_and_the_rest_are_parameters(dev, answer):
    written = answer(Apps, "write", None)
    dev.run(pool={"pool": "threads", "--time-limit": "9"})
    parameters = written[0]["parameters"]
    assert parameters["arguments"].endswith(" -E --time-limit=9")
    assert (parameters["pool"], "--time-limit" in parameters) == ("threads", False)


@pytest.mark.parametrize(
    ("error", "changes", "remedy"),
    [
        ("SyntaxError", {}, "Save a file to try again."),
        ("No module named 'shop.mail'", {}, "Save a file to try again."),
        ("KeyError: 'DB'", {"other_env_files": [".env.local"]},
         "If it lacks the variables of .env.local, start again with --env-file."),
        ("No module named 'stripe'", {},
         "install the package there and save a file. --python names another environment."),
        ("No module named 'stripe'", {"interpreter": Interpreter("python", "", is_guess=True)},
         "name one with --python, or create it with: uv sync"),
        ("The worker command airflow is neither beside it", {},
         "Install airflow and save a file. --python names another environment."),
    ],
)  # fmt: skip
def test_code_that_does_not_load_runs_no_worker_and_gets_its_remedy(dev, error, changes, remedy):
    dev.loads = [ApplicationInfo({"error": error})]
    failure, advice = dev.run(**changes).splitlines()
    assert failure.endswith(f"The application does not load: {error}")
    assert advice.endswith(remedy)
    assert dev.steps == ["run dev-1", "load", "stop dev-1", "load"]


def test_the_worker_takes_the_queues_that_schedules_name(dev, answer):
    schedules = [
        model(Schedule, name="sync", task="shop.sync", queue="slow"),
        model(Schedule, name="cleanup", task="celery.backend_cleanup", queue=None),
    ]
    answer(Schedules, "take_over", [])
    answer(Client, "all_schedules", schedules)
    answer(Queues, "add", None)
    lines = [line.split() for line in dev.run(sends_schedules=True).splitlines()]
    assert ["queues", "celery,", "slow"] in lines
    assert ["schedules", "sync"] in lines


def test_only_the_queues_of_calls_that_nobody_consumes_from_are_named(dev):
    assert "the queue pdf of calls in shop.py; -Q pdf takes those tasks" in dev.run()


def test_an_application_without_tasks_is_doubted(dev):
    assert "registers no task" not in dev.run()
    dev.loads = [loaded(tasks=["celery.chord"])]
    assert "registers no task" in dev.run()


def test_a_worker_that_lacks_the_client_of_the_embedded_broker_ends_the_command(dev, answer):
    dev.loads = [loaded("default")]
    answer(Apps, "get", model(App, broker={"url": "redis://127.0.0.1:1/0", "password": "x"}))
    answer(Instances, "get", instance("dev-1", state="backoff", reason="it ended"))
    answer(Interpreter, "fails_at", True)
    with pytest.raises(CommandFailed, match=r"pip install 'celery\[redis\]'"):
        dev.run("", "", "", "")
