"""The variables of the ``celery`` command count as they do without Cyme; parameters count more."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from cyme.controller.application.environment import command_line
from cyme.controller.application.launch import launch_of
from cyme.controller.application.loader import ApplicationLoader
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import (
    WorkerDefaults,
    consumed_queues,
    effective_spec,
    explicit_spec,
)
from cyme.errors import WorkerStartFailed
from cyme.interpreter.programs import Interpreter
from cyme.models.records import Broker
from tests.rules import records

pytestmark = pytest.mark.processes

OWN, VARIABLE, PARAMETER = (f"redis://127.0.0.1:1/{number}" for number in range(3))

#: Prints what its worker would run with, and ends before the worker connects.
SHOP = f"""
import json, os, shutil
from celery import Celery, signals
from click import Option
from kombu import Queue

if "DOTENV" in os.environ:
    os.environ["CELERY_BROKER_URL"] = os.environ["DOTENV"]
app = Celery("shop", broker={OWN!r}, backend={OWN!r})
app.conf.task_queues = [Queue("a"), Queue("b")]
app.conf.worker_concurrency = 2
app.user_options["preload"].add(Option(("--site",)))

@signals.user_preload_options.connect
def configure(options, **_):
    if options["site"]:
        app.conf.task_queues = [Queue(options["site"])]

@signals.worker_init.connect
def report(sender, **_):
    from billiard.common import TERMSIGS_IGNORE
    from celery.apps import worker
    seen = {{
        "broker": app.conf.broker_read_url,
        "backend": app.conf.result_backend,
        "queues": sorted(set(app.amqp.queues.consume_from) - {{"dq.w1"}}),
        "most": (sender.options["autoscale"] or [sender.concurrency])[0],
        "pool": sender.pool_cls.__module__.rpartition(".")[2],
        "prefetch": sender.prefetch_multiplier,
        "loglevel": sender.loglevel,
        "extra": "extra" in app.conf.include,
        "remapped": worker.REMAP_SIGTERM,
        "pool_ignores": sorted(TERMSIGS_IGNORE),
        "python": shutil.which("python"),
    }}
    print(json.dumps(seen), flush=True)
    os._exit(0)
"""
USUAL = {
    "broker": OWN,
    "backend": OWN,
    "queues": ["a", "b"],
    "most": 2,
    "pool": "prefork",
    "prefetch": 4,
    "loglevel": 20,
    "extra": False,
    "remapped": None,
    "pool_ignores": [],
    "python": str(Path(sys.executable).with_name("python")),
}


def started(project, inherited, **parameters):
    """Load the application and start its worker as a branch does; return what the worker has."""
    (project / "shop.py").write_text(SHOP)
    (project / "extra.py").write_text(
        "from celery.concurrency.solo import TaskPool as Base\nclass Pool(Base): pass\n"
    )
    interpreter = Interpreter(project, {**os.environ, "PATH": os.defpath, **inherited})
    app = records.app(broker=None, celery_app="shop", workdir=str(project))
    instance = records.instance(**parameters)
    source = source_of(explicit_spec(instance, app), sys.executable)
    application = ApplicationLoader(project / "kept", interpreter).load(source)
    spec = effective_spec(instance, app, None, lambda *_: application)
    queues = consumed_queues(instance, [], application)
    defaults = WorkerDefaults(branch="b1", python=sys.executable)
    launch = launch_of(instance, spec, queues, defaults, application)
    ended = subprocess.run(
        command_line(launch, project),
        env=interpreter.environment(launch.env),
        cwd=project,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert ended.stdout, ended.stderr
    seen = json.loads(ended.stdout)
    assert seen["broker"] == spec.broker.url, "the branch looks for the worker where it is"
    return seen


@pytest.mark.long
@pytest.mark.parametrize("is_inherited", [False, True])
def test_variables_win_over_the_settings(tmp_path, is_inherited):
    variables = {
        "BROKER_URL": VARIABLE,
        "CELERY_BROKER_URL": PARAMETER,
        "RESULT_BACKEND": VARIABLE,
        "CELERY_WORKER_QUEUES": "b,c",
        "CELERY_WORKER_CONCURRENCY": "7",
        "CELERY_WORKER_POOL": "threads",
        "CELERY_WORKER_LOGLEVEL": "error",
        "CELERY_WORKER_INCLUDE": "extra",
        "CELERY_WORKER_DETACH": "1",
        "REMAP_SIGTERM": "SIGQUIT",
    }
    inherited, env = (variables, None) if is_inherited else ({}, tuple(variables.items()))
    assert started(tmp_path, inherited, env=env) == {
        **USUAL,
        "broker": VARIABLE,
        "backend": VARIABLE,
        "queues": ["b", "c"],
        "most": 7,
        "pool": "thread",
        "loglevel": 40,
        "extra": True,
        "pool_ignores": ["SIGTERM"],
    }


@pytest.mark.long
@pytest.mark.parametrize(
    ("inherited", "parameters", "differences"),
    [
        (
            {
                "BROKER_URL": VARIABLE,
                "RESULT_BACKEND": VARIABLE,
                "CELERY_BROKER_READ_URL": VARIABLE,
            },
            {"broker": Broker(PARAMETER), "result_backend": "rpc"},
            {"broker": PARAMETER, "backend": "rpc"},
        ),
        ({"CELERY_BROKER_URL": VARIABLE}, {"broker": Broker(OWN)}, {}),
        (
            {"CELERY_WORKER_AUTOSCALE": "6,3", "CELERY_WORKER_EXCLUDE_QUEUES": "a"},
            {},
            {"most": 6, "queues": ["b"]},
        ),
        (
            {"CELERY_WORKER_AUTOSCALE": "6,3", "CELERY_CUSTOM_WORKER_POOL": "extra:Pool"},
            {"pool": "custom", "max_concurrency": 4},
            {"most": 4, "pool": "extra"},
        ),
        ({"DOTENV": VARIABLE}, {"broker": Broker(PARAMETER)}, {"broker": PARAMETER}),
        ({"DOTENV": VARIABLE}, {}, {"broker": VARIABLE}),
        ({}, {"arguments": "--site=eu"}, {"queues": ["eu"]}),
        ({}, {"extra_config": "worker_prefetch_multiplier=1"}, {"prefetch": 1}),
    ],
)
def test_parameters_win_over_variables(tmp_path, inherited, parameters, differences):
    assert started(tmp_path, inherited, **parameters) == {**USUAL, **differences}


@pytest.mark.parametrize(
    ("inherited", "parameters", "reason"),
    [
        ({"CELERY_WORKER_TIME_LIMIT": "soon"}, {}, "--time-limit.*'soon'.*CELERY_ variables"),
        ({}, {"result_backend": "django-bd"}, "result backend 'django-bd' is not installed"),
    ],
)
def test_a_value_that_celery_refuses_is_named(tmp_path, inherited, parameters, reason):
    with pytest.raises(WorkerStartFailed, match=reason):
        started(tmp_path, inherited, **parameters)
