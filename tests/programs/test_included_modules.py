"""The modules that a worker includes. Importing them connects signals, so each test does that."""

import os
from importlib import import_module
from types import SimpleNamespace

import pytest
from celery.app.task import Context
from celery.apps.worker import Worker
from celery.worker import WorkController

from cyme.inside.worker import additions
from tests.doubles import double


@pytest.mark.parametrize(
    ("kind", "variables", "count"),
    [(Worker, {}, 1), (WorkController, {}, 0), (Worker, {"CYME_WORKER": "/w1"}, 0)],
)
def test_neither_an_embedded_worker_nor_that_of_a_branch_is_attached(
    app, monkeypatch, kind, variables, count
):
    attached = []
    monkeypatch.setattr(additions, "attach", attached.append)
    os.environ.update(variables)
    import_module("cyme.attach")._on_worker_init(double(kind))
    assert len(attached) == count


def test_the_line_of_a_task_without_keywords_has_only_its_arguments(app, tmp_path):
    os.environ["CYME_WORKER"] = str(tmp_path)
    task = SimpleNamespace(name="shop.pay", request=Context(args=(7,), kwargs={}))
    import_module("cyme.inside.dev").on_postrun("t1", task, None, "SUCCESS")
    assert "] SUCCESS shop.pay(7) in " in (tmp_path / "worker.log").read_text()
