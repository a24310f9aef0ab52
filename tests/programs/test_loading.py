"""An application is loaded as Celery's command loads it for a worker."""

import gc
import os
import sys
from unittest.mock import patch

import billiard.common
import pytest
from celery import Celery
from celery.bin.celery import celery
from celery.bin.worker import worker
from celery.loaders.base import BaseLoader

from cyme.inside import celery_command, loading
from cyme.worker_protocol.pickles import UNCONFIRMED_VARIABLE
from tests.doubles import double
from tests.programs.processes import module


@pytest.fixture(autouse=True)
def _shop(app, monkeypatch):
    monkeypatch.setitem(sys.modules, "shop", module("shop", app=app))
    monkeypatch.setitem(sys.modules, "shop_settings", module("shop_settings"))


def test_options_of_celery_stand_before_those_of_the_worker(app):
    loaded = loading.load("shop", ["--queues=mail", "--config=shop_settings"])
    assert loaded.app is app
    assert loaded.options["queues"] == ["mail"]
    assert sys.argv[1:] == ["-A", "shop", "--config=shop_settings", "worker", "--queues=mail"]


def test_the_error_of_a_missing_application_is_not_one_of_usage():
    with pytest.raises(ModuleNotFoundError, match="no_such_shop"):
        loading.load("no_such_shop")


def test_pickle_that_nobody_has_confirmed_is_refused(app):
    os.environ[UNCONFIRMED_VARIABLE] = "shop"
    app.conf.accept_content = ["pickle"]
    with pytest.raises(PermissionError, match="pickle"):
        loading.load("shop")


def test_a_preload_ends_with_the_status_of_a_command_that_fails(monkeypatch):
    monkeypatch.setattr(worker, "callback", worker.callback)
    with pytest.raises(SystemExit, match="2"):
        loading.preload(lambda: sys.exit(2))


def test_only_the_variable_that_the_branch_has_set_is_protected(app, monkeypatch):
    changed = [(Celery, "config_from_cmdline"), (BaseLoader, "init_worker")]
    changed += [(billiard.common, "REMAP_SIGTERM")]
    changed += [(it, name) for it in celery.params for name in ("envvar", "allow_from_autoenv")]
    for owner, name in changed:
        monkeypatch.setattr(owner, name, getattr(owner, name, None), raising=False)
    monkeypatch.setattr(celery_command, "gc", double(gc))
    os.environ.update(CYME_SETS_BROKER="1", CELERY_BROKER_URL="memory://")
    with patch.dict(sys.modules):
        celery_command.load_command()
    os.environ["CELERY_BROKER_URL"] = "memory://from-a-file"
    app.loader.init_worker()
    assert os.environ["CELERY_BROKER_URL"] == "memory://"
    assert [it.name for it in celery.params if it.allow_from_autoenv is False] == ["broker"]
