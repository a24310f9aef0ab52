"""Which code of an application counts as a hook into the life of its workers."""

import socket

import pytest

from tests.controller.application.test_loader import applications, source

pytestmark = pytest.mark.processes

HEAD = """
import functools, os
from celery import Celery, bootsteps, signals
from celery.loaders.app import AppLoader
"""

NO_HOOKS = """
os.environ["DJANGO_SETTINGS_MODULE"] = "site_settings"
import cyme.tasks
app = Celery("shop")
app.autodiscover_tasks()
@signals.task_prerun.connect
@signals.setup_logging.connect
@signals.heartbeat_sent.connect
def harmless(**_): pass
"""

HOOKS = """
class Loader(AppLoader):
    def on_worker_shutdown(self): pass
class Probe(bootsteps.StartStopStep): pass
class Lock:
    def take(self, **_): pass
    def __call__(self, **_): pass
app, lock = Celery("shop", loader=Loader), Lock()
app.steps["worker"].add(Probe)
app.steps["consumer"].add("shop:Late")
def serve(port=0, **_): pass
signals.worker_ready.connect(serve)
signals.worker_init.connect(lock.take)
signals.celeryd_init.connect(functools.partial(serve, 1), sender="w1@here", weak=False)
signals.worker_shutdown.connect(lock)
signals.worker_process_init.connect(retry=True, weak=False)(serve)
"""


def hooks_of(project, code):
    (project / "site_settings.py").write_text('INSTALLED_APPS = ["django.contrib.contenttypes"]\n')
    (project / "shop.py").write_text(HEAD + code)
    return applications(project).load(source(project)).lifecycle_hooks


def test_the_handlers_of_celery_django_and_cyme_do_not_count(tmp_path):
    assert hooks_of(tmp_path, NO_HOOKS) == ()


def test_every_kind_of_hook_is_named(tmp_path):
    assert hooks_of(tmp_path, HOOKS) == (
        "shop.serve (worker_ready)",
        "shop.Lock.take (worker_init)",
        "shop.serve (celeryd_init)",
        "shop.Lock (worker_shutdown)",
        "shop.serve (worker_process_init)",
        "shop.Probe (boot step)",
        "shop.Late (boot step)",
        "shop.Loader.on_worker_shutdown (loader)",
    )


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_an_application_that_opens_a_port_on_import_loads_while_its_worker_has_that(tmp_path, host):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        code = (
            f"import http.server\nhttp.server.HTTPServer(({host!r}, {port}), None)\napp = Celery()"
        )
        assert hooks_of(tmp_path, code) == (f"port {port} (opened on import)",)


PROLOGUE = """
import gc, logging, pathlib, socket, threading, types
app, log = Celery("shop"), logging.getLogger("shop")
settings = types.SimpleNamespace(PORT=0, PROBES=True)
engine = cache = types.SimpleNamespace()
is_on, LOCK = False, threading.Lock()
class Lines(logging.Handler): pass
class Remote(logging.Handler):
    def __init__(self): socket.create_server(("", 1))
def announce(): log.info("ready in %d", os.getpid())
def close(): open("state", "w")
def wrapped(hook):
    @functools.wraps(hook)
    def call(**given): return hook(**given)
    return call
"""
HARMLESS = (
    "gc.unfreeze()",
    "announce()",
    "engine.dispose(close=False)",
    "logging.getLogger().addHandler(Lines())",
    "if not settings.PORT: return\n    socket.create_server(('', settings.PORT))",
)
OWNING = (
    "socket.create_server(('', 1))",
    "if settings.PROBES: pathlib.Path('ready').touch()",
    "if is_on: open('pid', 'w')",
    "if given:\n        if not settings.PORT: return\n    open('pid', 'w')",
    "close()",
    "cache.add('only one', 1)",
    "with LOCK: pass",
    "import exporter",
    "list(map(open, ['pid']))",
    "threading.Thread(target=announce).start()",
    "logging.getLogger().addHandler(Remote())",
)
STEPS = """
class Quiet(bootsteps.StartStopStep):
    def start(self, worker): log.info("starting")
class Probe(bootsteps.StartStopStep):
    def start(self, worker): self.beat()
    def beat(self): pathlib.Path("alive").touch()
app.steps["worker"] |= {Quiet, Probe}
"""


@pytest.mark.long
def test_only_hooks_whose_code_takes_nothing_are_harmless(tmp_path):
    hooks = (
        f"@signals.worker_ready.connect\n@wrapped\ndef {kind}{number}(**given):\n    {body}\n"
        for kind, bodies in (("harmless", HARMLESS), ("owning", OWNING))
        for number, body in enumerate(bodies)
    )
    (tmp_path / "shop.py").write_text(HEAD + PROLOGUE + STEPS + "".join(hooks))
    found = applications(tmp_path).load(source(tmp_path))
    assert len(found.lifecycle_hooks) == len(HARMLESS) + len(OWNING) + 2
    assert found.harmless_hooks == (
        *(f"shop.harmless{number} (worker_ready)" for number in range(len(HARMLESS))),
        "shop.Quiet (boot step)",
    )
