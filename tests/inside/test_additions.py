"""A worker runs its tasks without an addition that its Celery does not allow."""

import json
import os
import re
import subprocess
import sys

import pytest

from cyme.inside.worker import additions
from cyme.inside.worker.additions import ALL, checked_names, needed_names
from cyme.worker_protocol.additions import (
    MISSING_KEY,
)
from tests.brokers.tasks.ground import CHECKOUT, Worker, celery_app, queue, running, unique
from tests.inside import later_celery
from tests.system.marks import soak
from tests.waiting import eventually

#: The first private name that each addition needs.
NEEDED = sorted({name for each in ALL for name in sorted(it for _, it in needed_names(each))[:1]})

APPLICATION = """
import time
from celery import Celery
app = Celery("shop")
app.conf.task_ignore_result = True

@app.task(name="note", rate_limit="100/s", acks_late=True)
def note(word):
    time.sleep(0.02)
    print(f"ran {word}")

@app.task(name="fail")
def fail():
    raise ValueError
"""

WITHOUT_NAME = """
import json, celery.apps.worker, celery.worker.consumer, celery.concurrency.prefork, {module}
del {removed}
import cyme.attach

@celery.signals.worker_init.connect
def report(sender, **_):
    (step,) = (each for each in sender.app.steps["worker"] if each.__name__ == "Announcement")
    print(json.dumps(step(sender).info(sender)["cyme_missing_additions"]), flush=True)
    raise SystemExit

celery.Celery(broker="memory://").Worker()
"""


@pytest.mark.slow
@pytest.mark.redis
@pytest.mark.parametrize("name", [NEEDED[0], *map(soak, NEEDED[1:])])
def test_a_worker_runs_its_tasks_and_names_what_it_lacks(name, redis_url, tmp_path):
    (tmp_path / "shop.py").write_text(APPLICATION)
    limit = '"app": "shop", "task": "note", "at_once": 1, "period_s": 0'
    (tmp_path / "limits").write_text(f'[{{{limit}, "starts": null, "per": null, "total": null}}]')
    env = {
        "PYTHONPATH": f"{later_celery.without(name, tmp_path / 'later')}:{CHECKOUT}",
        "CYME_LIMITS": str(tmp_path / "limits"),
        "CYME_WORKER": str(tmp_path),
    }
    to, words = queue(unique("q")), ["a", "b", "c", "d", "e", "f"]
    options = {"app": "shop", "include": "cyme.tasks", "pool": "prefork", "events": True}
    with celery_app(redis_url) as app:
        for task in ("fail", "unknown"):
            app.send_task(task, queue=to.name)
        for word, countdown in zip(words, (None, 0.1) * 3, strict=True):
            app.send_task("note", [word], queue=to.name, countdown=countdown)
        with running(Worker(redis_url, tmp_path, [to], env=env, **options)) as worker:
            eventually(lambda: sorted(re.findall(r"ran (\w)", worker.log.read_text())) == words, 60)
            ask = app.control.inspect([f"{worker.name}@test"], timeout=30, limit=1)
            (stats,) = ask.stats().values()
    lacking = {each.name for each in ALL if name in {its for _, its in checked_names(each)}}
    lacking -= additions.ATTACHED_ONLY
    assert stats[MISSING_KEY].keys() == lacking
    for each in lacking:
        assert f"has no {name}" in stats[MISSING_KEY][each]
        assert f"the addition {each} is missing" in worker.log.read_text()


@pytest.mark.parametrize(
    ("removed", "lacking"),
    [
        ("kombu.utils.scheduling.CYCLE_ALIASES", {"reliable-fetch"}),
        ("celery.worker.autoscale.Autoscaler", {"slots"}),  # other additions import that module
        soak(
            "celery.worker.control.inspect_command",
            {"cancel", "deep-arguments", "outline", "stacks"},
        ),
        soak("celery.worker.state.SOFTWARE_INFO", {"deep-arguments", "own-states", "release"}),
        soak("billiard.common.TERM_SIGNAL", {"cancel"}),
    ],
)
def test_a_name_that_cannot_be_imported_costs_only_the_additions_that_use_it(
    removed, lacking, tmp_path
):
    program = WITHOUT_NAME.format(module=removed.rpartition(".")[0], removed=removed)
    env = {**os.environ, "CYME_PROBE_DIR": str(tmp_path), "CYME_RELEASE": "v1"}
    output = subprocess.check_output([sys.executable, "-c", program], env=env, cwd=CHECKOUT)
    missing = json.loads(output)
    assert missing.keys() == lacking
    assert all(removed.rpartition(".")[2] in reason for reason in missing.values())


def test_the_additions_import_no_package_of_a_broker_that_the_application_may_lack():
    optional = ["redis", "boto3", "botocore", "sqlalchemy", "kombu.transport.redis"]
    program = (
        f"import sys; sys.modules.update(dict.fromkeys({optional}))\n"
        f"from {additions.__name__} import ALL, _imported\n"
        "for each in ALL: _imported(each.module)"
    )
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert ended.returncode == 0, ended.stderr.decode()
