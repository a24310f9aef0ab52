"""A plugin of pytest that gives Celery's integration tests a worker in another process.

It keeps only the tests that use that worker, and writes their outcomes to the file ``OUTCOMES``.
``SHARD`` is a slice of those tests, as ``start:step``. ``ONLY`` has one id on each line, or is
empty for all tests.
"""

import json
import os
from contextlib import nullcontext
from pathlib import Path

from celery.contrib.testing import worker
from celery.utils import nodenames

#: It names other hosts, and does not ask the worker.
LEFT_OUT = "test_report_with_multiserver_result_backend"

_outcomes = {}


def pytest_configure():
    worker.start_worker = lambda *_, **__: nullcontext()
    nodenames.anon_nodename = lambda *_: os.environ["NODE"]


def pytest_collection_modifyitems(items):
    only = os.environ["ONLY"].splitlines()
    start, step = map(int, os.environ["SHARD"].split(":"))
    items[:] = [
        each
        for each in items
        if "celery_session_worker" in each.fixturenames and each.name != LEFT_OUT
        if not only or each.nodeid in only
    ][start::step]


def pytest_runtest_logreport(report):
    if _outcomes.get(report.nodeid, "passed") == "passed":
        _outcomes[report.nodeid] = report.outcome


def pytest_sessionfinish():
    Path(os.environ["OUTCOMES"]).write_text(json.dumps(_outcomes))
