"""One import gives a plain worker the additions, from either wheel."""

import os
import shutil
import signal
import subprocess
import sys
from importlib.metadata import Distribution

import celery
import pytest

from cyme.brokers.answers import announcement, missing_additions
from cyme.inside.worker.additions import SUPERVISED_ONLY
from cyme.models.running_workers import Announcement
from cyme.worker_protocol.additions import ADDITIONS
from tests.brokers.tasks.ground import celery_app, unique
from tests.house.checkout import ROOT
from tests.inside.attached.workers import attached_worker
from tests.system.environments import OLDEST_CELERY, oldest_celery
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.processes, pytest.mark.timeout(180)]

ATTACHED = frozenset(ADDITIONS) - SUPERVISED_ONLY
OLDEST = OLDEST_CELERY[0].partition("==")[2].rpartition(".")[0]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Return a directory with the contents of the small wheel."""
    base = tmp_path_factory.mktemp("wheel")
    for name in ("cyme", "worker"):
        shutil.copytree(ROOT / name, base / name, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(ROOT / "LICENSE", base)
    command = [sys.executable, "-m", "build", "--no-isolation", "--wheel", "-o", "dist", "worker"]
    subprocess.run(command, cwd=base, check=True, capture_output=True)
    (wheel,) = base.glob("dist/*-py3-none-any.whl")
    shutil.unpack_archive(wheel, base / "site", "zip")
    return base / "site"


def test_the_small_wheel_needs_only_celery_and_shares_no_file_with_the_other(site):
    assert {each.name.partition("-")[0] for each in site.iterdir()} == {"cyme_worker"}
    assert Distribution.at(next(site.glob("*.dist-info"))).requires == [f"celery>={OLDEST}"]
    for page in ("howto/install.rst", "reference/attached/index.rst"):
        assert f"Celery {OLDEST}" in (ROOT / "docs" / page).read_text()


@pytest.mark.soak
def test_the_small_wheel_has_all_additions_with_the_oldest_celery(url, tmp_path, site):
    options = {"code": "import cyme_worker.attach", "python": oldest_celery()}
    with attached_worker(url, tmp_path, **options, PYTHONPATH=str(site)) as worker:
        worker.send("note", "a")
        worker.await_line("ran a")
        assert announcement(worker.ask("stats")).additions == ATTACHED


@pytest.mark.redis
@pytest.mark.long
@pytest.mark.parametrize("broken", ["Fetcher.start", "Fetcher._on_taken"])
def test_an_addition_that_fails_at_its_first_use_costs_no_task(redis_url, tmp_path, broken):
    code = "import cyme.attach\nfrom cyme.inside.worker.fetching.fetcher import Fetcher\n"
    code += f"{broken} = lambda fetcher: fetcher.renamed"
    queue = unique("q")
    with celery_app(redis_url) as app:
        app.send_task("note", ["a"], queue=queue, ignore_result=True)
    with attached_worker(redis_url, tmp_path, "-Q", queue, code=code) as worker:
        worker.await_line("ran a")
        assert announcement(worker.ask("stats")).additions == ATTACHED - {"reliable-fetch"}
        assert worker.log.count(f"The worker has Celery {celery.__version__}") == 1
        assert worker.log.count("ran a") == 1


@pytest.mark.long
def test_the_small_wheel_attaches_a_worker_without_the_other(url, tmp_path, site):
    variables = {"PYTHONPATH": str(site), "CYME_APP": "shop", "SENTRY_RELEASE": "v7"}
    code = "import sys; sys.modules['cyme'] = None"
    option = "--include=cyme_worker.attach"
    with attached_worker(url, tmp_path, option, code=code, **variables) as worker:
        worker.send("note", "a")
        worker.await_line("ran a")
        announced = announcement(worker.ask("stats"))
        assert announced.identity
        assert announced == Announcement(
            "shop", "v7", ATTACHED, celery.__version__, "", True, announced.identity
        )
        assert worker.get("/ready") == 200
        assert worker.probe("ready", package="cyme_worker").returncode == 0


@pytest.mark.redis
@pytest.mark.long
def test_several_imports_attach_once(redis_url, tmp_path, site):
    code = "import cyme.inside.keep_failed_tasks, cyme_worker.attach, cyme.attach"
    with attached_worker(redis_url, tmp_path, code=code, PYTHONPATH=str(site)) as worker:
        assert announcement(worker.ask("stats")).additions == ATTACHED
        assert "Cyme:" not in worker.log


@pytest.mark.redis
def test_under_a_branch_the_worker_has_the_additions_of_the_branch(redis_url, tmp_path):
    option = "--include=cyme.tasks"
    with attached_worker(redis_url, tmp_path, option, CYME_WORKER=str(tmp_path)) as worker:
        stats = worker.ask("stats")
        assert announcement(stats).additions > SUPERVISED_ONLY
        assert not missing_additions(stats)
        assert worker.get("/alive") is None


def test_the_import_loads_nothing_in_a_web_process():
    program = "import sys, cyme.attach; print(*(it for it in sys.modules if 'cyme.' in it))"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert sorted(loaded.split()) == ["cyme.attach", "cyme.version"]


def test_a_stopping_worker_stays_alive_and_returns_its_reserved_tasks_at_once(url, tmp_path):
    with attached_worker(url, tmp_path, "--pidfile=pid") as worker:
        worker.send("wait")
        worker.await_line("waits")
        worker.await_line(worker.send("note", "a"))
        worker.process.terminate()
        with attached_worker(url, tmp_path, "-Q", worker.queue) as successor:
            successor.await_line("ran a")
        eventually(lambda: worker.passed() == {"alive"}, 30)
        assert (tmp_path / "pid").exists()
        (tmp_path / "go").touch()
        assert worker.process.wait(60) == 0
        assert "has waited" in worker.log


@pytest.mark.soak
def test_term_to_every_process_lets_a_task_end_in_a_soft_shutdown(url, tmp_path):
    code = "import cyme.attach; app.conf.worker_soft_shutdown_timeout = 60"
    with attached_worker(url, tmp_path, code=code, REMAP_SIGTERM="SIGQUIT") as worker:
        worker.send("wait")
        worker.await_line("waits")
        assert worker.get("/ready") == 200
        os.killpg(worker.process.pid, signal.SIGTERM)
        eventually(lambda: worker.passed() == {"alive"}, 10)
        (tmp_path / "go").touch()
        worker.await_line("has waited")
