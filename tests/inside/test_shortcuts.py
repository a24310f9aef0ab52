"""A pool with the shortcuts still delivers each task and each result."""

import re
from collections import Counter

import pytest

from tests.brokers.tasks.ground import Worker, celery_app, queue, running, unique
from tests.waiting import eventually

APPLICATION = """
from celery import Celery

app = Celery("shop")
app.conf.update(task_ignore_result=True, worker_max_tasks_per_child=25)

@app.task(name="echo", bind=True, resultrepr_maxsize=10**6)
def echo(self, text):
    return self.request.mark + text
"""


@pytest.mark.slow
@pytest.mark.rabbitmq
@pytest.mark.long
def test_a_worker_runs_logs_and_acknowledges_each_task_once(rabbitmq_url, tmp_path):
    """Some arguments and results are larger than a pipe, and the pool replaces its processes."""
    (tmp_path / "shop.py").write_text(APPLICATION)
    to, path = queue(unique("q")), tmp_path / "worker.log"
    path.touch()
    env = {"CYME_WORKER": str(tmp_path), "CELERY_WORKER_LOGFILE": str(path)}
    texts = ["x" * (1 if number % 20 else 200_000) for number in range(150)]
    with celery_app(rabbitmq_url) as app:
        options = {"queue": to.name, "headers": {"mark": "m"}}
        ids = [app.send_task("echo", [text], **options).id for text in texts]
        worker = Worker(
            rabbitmq_url, tmp_path, [to], app="shop", include="cyme.tasks", pool="prefork", env=env
        )
        worker.log = path
        with running(worker):  # without acknowledgements it would stop at its prefetch count
            eventually(lambda: path.read_text().count("x'\n") >= len(ids), 60)
    start, text = r"(?m)^\[[-\d]{10} [:\d]{8},\d{3}: INFO/", path.read_text()
    assert re.findall(start + r"MainProcess\] Task echo\[(.+)\] received$", text) == ids
    results = re.findall(start + r"ForkPoolWorker-\d+\] Task echo\[(.+)\] succ.+ 'm(x+)'$", text)
    assert Counter(results) == Counter(zip(ids, texts, strict=True))
