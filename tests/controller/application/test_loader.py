"""An application is loaded by its own interpreter, once for each change, and says what it says."""

import os
import sys
import venv
from pathlib import Path

import gevent
import pytest

from cyme.controller.application import loader
from cyme.controller.application.loader import ApplicationLoader
from cyme.errors import WorkerStartFailed
from cyme.interpreter.programs import Interpreter
from cyme.models.application import ApplicationSource
from tests.waiting import eventually

pytestmark = pytest.mark.processes

SHOP = """
import sys
from celery import Celery
from click import Option
from kombu import Exchange, Queue
from kombu.common import Broadcast
print("hello")
open("loads", "a").write(sys.argv[0] + "\\n")
app = Celery("shop", broker="redis://:pw@127.0.0.1:1/0")
app.conf.broker_transport_options = {"sep": ":", "socket_keepalive_options": {4: 60}, "x": object()}
app.conf.task_queue_max_priority = 3
app.conf.worker_concurrency = 4
app.conf.task_queues = [Queue("mail", Exchange("post", "topic"), "mail.#"), Broadcast("all")]
app.conf.task_routes = {"pay": "bills", "p*": {"queue": "other"}, "elsewhere.*": "not.ours"}
app.user_options["worker"].add(Option(("--site", "-Z")))
app.user_options["worker"].add(Option(("--loud/--calm",), is_flag=True))
@app.task(name="pay")
def pay(): pass
"""


@pytest.fixture
def project(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    return tmp_path


def applications(project, environment=None):
    interpreter = Interpreter(project, os.environ if environment is None else environment)
    return ApplicationLoader(project / "kept", interpreter)


def source(project, **given):
    usual = {"celery_app": "shop", "python": sys.executable, "workdir": str(project)}
    return ApplicationSource(**{**usual, **given})


def loads(project):
    return (project / "loads").read_text().split()


def test_reports_what_is_known(project):
    application = applications(project).load(source(project))
    assert application.broker_url == "redis://:pw@127.0.0.1:1/0"
    assert (
        application.broker_options.transport == "{'sep': ':', 'socket_keepalive_options': {4: 60}}"
    )
    assert application.left_out == ("x",)
    assert [(each.name, each.exchange_type) for each in application.queues] == [
        ("mail", "topic"),
        ("all", "fanout"),
        ("bills", "direct"),  # tasks are sent there
    ]
    assert application.consumed == ("mail", "all")
    assert "x-max-priority" in (application.missing_queue.options or "")
    assert (application.concurrency, application.tasks, application.has_own_tasks) == (
        4,
        ("pay",),
        True,
    )
    assert application.worker_options == ("--calm", "--loud", "--site", "-Z")
    assert loads(project)[0].endswith("bin/celery")


@pytest.mark.long
def test_loads_once_more_after_a_refused_login(project):
    kept = applications(project)
    url = kept.load(source(project)).broker_url
    kept.doubt_login("redis://:another@127.0.0.1:1/0")
    kept.load(source(project))
    assert len(loads(project)) == 1
    kept.doubt_login(url)
    kept.check(source(project))
    kept.load(source(project))
    assert len(loads(project)) == 2


@pytest.mark.long
def test_finds_the_tasks_of_packages_that_stand_beside_it(project):
    (project / "shop.py").write_text(f'{SHOP}\napp.autodiscover_tasks(["orders"])\n')
    (project / "orders").mkdir()
    (project / "orders" / "tasks.py").write_text(
        "import celery\n@celery.shared_task(name='ship')\ndef ship(): pass\n"
    )
    assert applications(project).load(source(project)).tasks == ("pay", "ship")


def test_only_celerys_built_in_tasks_are_left_out(project):
    (project / "shop.py").write_text(f"{SHOP}\n@app.task(name='celery.report')\ndef report(): pass")
    application = applications(project).load(source(project))
    assert application.tasks == ("celery.report", "pay")
    assert dict(application.routes).keys() == {"celery.report", "pay"}


@pytest.mark.long
def test_modules_are_imported_before_the_application_is_finalized(project):
    (project / "shop.py").write_text(f'{SHOP}\napp.conf.include = ["late"]\n')
    (project / "late.py").write_text(
        "from shop import app\n"
        "def late(): pass\n"
        "app.on_after_finalize.connect(lambda **_: app.task(name='late')(late), weak=False)\n"
    )
    assert applications(project).load(source(project)).tasks == ("late", "pay")


@pytest.mark.long
def test_a_task_class_may_import_the_models_of_django(project):
    (project / "site_settings.py").write_text('INSTALLED_APPS = ["django.contrib.contenttypes"]\n')
    (project / "base.py").write_text(
        "from django.contrib.contenttypes import models\nfrom celery import Task\n"
    )
    (project / "shop.py").write_text(
        "import os\nos.environ['DJANGO_SETTINGS_MODULE'] = 'site_settings'\n"
        + SHOP.replace('Celery("shop",', 'Celery("shop", task_cls="base:Task",')
    )
    assert applications(project).load(source(project)).tasks == ("pay",)


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "path"),
    [
        ("celery-worker", "celery-worker.py"),
        ("cyme", "cyme.py"),
        ("cyme", "cyme/__init__.py"),
        ("cyme.tasks", "cyme/tasks.py"),
        ("tasks", "tasks/__init__.py"),
        ("loading", "loading.py"),
    ],
)
def test_a_project_may_have_any_name(project, name, path):
    (project / path).parent.mkdir(exist_ok=True)
    (project / "shop.py").rename(project / path)
    application = applications(project).load(source(project, celery_app=name))
    assert (application.tasks, application.has_own_tasks) == (("pay",), True)


@pytest.mark.long
def test_settings_and_a_broker_set_in_cyme_are_distinguished(project):
    env = (("CELERY_BROKER_URL", "amqp://told"), ("CYME_SETS_BROKER", "1"))
    configured = source(project, env=env, settings=("worker_concurrency=(int)9",))
    application = applications(project).load(configured)
    assert (application.broker_url, application.concurrency) == ("redis://:pw@127.0.0.1:1/0", 9)
    inherited = {**os.environ, "CELERY_BROKER_URL": "amqp://inherited"}
    assert applications(project, inherited).load(source(project)).broker_url == "amqp://inherited"


@pytest.mark.long
def test_a_module_that_loads_its_parts_late_is_left_alone(project):
    lazy = """
class Lazy:
    def __getattr__(self, name):
        raise ImportError("an optional package is missing")
sys.modules["lazy"] = Lazy()
app.conf.worker_concurrency = "auto"
"""
    (project / "shop.py").write_text(SHOP + lazy)
    assert 1 <= applications(project).load(source(project)).concurrency <= os.cpu_count()


@pytest.mark.long
def test_a_link_to_another_release_is_a_change(project):
    for release, most in (("one", 1), ("two", 2)):
        (project / release).mkdir()
        (project / release / "shop.py").write_text(SHOP.replace("= 4", f"= {most}"))
        os.utime(project / release / "shop.py", (most, most))
    here, link, found = applications(project), project / "current", []
    for release in ("one", "two"):
        link.unlink(missing_ok=True)
        link.symlink_to(release)
        found.append(here.load(source(project, workdir=str(link))).concurrency)
    assert found == [1, 2]


@pytest.mark.long
@pytest.mark.parametrize(
    ("setting", "namespace"),
    [("CELERY_WORKER_SEND_TASK_EVENTS", "CELERY"), ("CELERY_SEND_EVENTS", None)],
)
def test_a_setting_in_a_namespace_or_by_its_old_name_is_the_applications(
    project, setting, namespace
):
    (project / "config.py").write_text(f"{setting} = False\n")
    (project / "shop.py").write_text(
        "from celery import Celery\napp = Celery('shop')\n"
        f"app.config_from_object('config', namespace={namespace!r})\n"
    )
    assert applications(project).load(source(project)).said == ("worker_send_task_events",)


def test_is_loaded_once_for_each_change(project):
    here = applications(project)
    asking = [gevent.spawn(here.load, source(project)) for _ in range(3)]
    gevent.joinall(asking, raise_error=True, timeout=60)
    assert len(loads(project)) == 1
    # Python takes a file of the same second and length for the one that it has compiled.
    (project / "shop.py").write_text(SHOP.replace("= 4", "= 16"))
    assert here.load(source(project)).concurrency == 16
    assert len(loads(project)) == 2


@pytest.mark.long
def test_a_changed_configuration_file_is_a_change_and_changed_data_is_none(project):
    reading = """
from pathlib import Path
app.conf.worker_concurrency = int(Path(".env").read_text())
Path("prices.csv").read_text()
Path("cache.json").write_text("{}")
Path("cache.json").read_text()
"""
    (project / "shop.py").write_text(SHOP + reading)
    here, found = applications(project), []
    (project / "prices.csv").touch()
    for name, text in ((".env", "1"), ("prices.csv", "9"), (".env", "2")):
        (project / name).write_text(text)
        found.append(here.load(source(project)).concurrency)
    assert (found, len(loads(project))) == ([1, 1, 2], 2)


@pytest.mark.long
def test_what_changes_while_it_is_loaded_is_loaded_again(project):
    """As by a deployment that is under way."""
    (project / "limits.py").write_text("most = 4\n")
    deploying = """
from pathlib import Path
import limits
app.conf.worker_concurrency = limits.most
if limits.most == 4:
    Path("limits.py").write_text("most = 16\\n")
"""
    (project / "shop.py").write_text(SHOP + deploying)
    here = applications(project)
    assert [here.load(source(project)).concurrency for _ in range(3)] == [4, 16, 16]
    assert len(loads(project)) == 2


def test_a_process_that_it_begins_ends_with_it_and_keeps_nobody_waiting(project):
    beginning = """
import multiprocessing, subprocess
lock = multiprocessing.get_context("spawn").Lock()
with open("lock", "w") as file:
    file.write(lock._semlock.name)
with open("begun", "w") as file:
    file.write(str(subprocess.Popen(["sleep", "60"]).pid))
"""
    (project / "shop.py").write_text(SHOP + beginning)
    with gevent.Timeout(30):
        assert applications(project).load(source(project)).concurrency == 4
    begun = Path("/proc", (project / "begun").read_text())
    eventually(lambda: not begun.exists() or "Z" in (begun / "stat").read_text())
    # Python has a process of its own that removes what others would leave behind.
    left = Path("/dev/shm", f"sem.{(project / 'lock').read_text().strip('/')}")
    eventually(lambda: not left.exists(), 10.0)


def test_one_failure_does_for_all_who_ask_meanwhile(project):
    (project / "shop.py").write_text(SHOP + "raise ValueError('no key')\n")
    here = applications(project)
    asking = [gevent.spawn(here.load, source(project)) for _ in range(3)]
    gevent.joinall(asking, timeout=60)
    assert ["no key" in str(each.exception) for each in asking] == [True] * 3
    assert len(loads(project)) == 1


def test_is_known_after_a_restart_without_being_loaded(project):
    assert applications(project).known(source(project)) is None
    application = applications(project).load(source(project))
    again = applications(project)
    assert again.known(source(project)) == application
    assert again.load(source(project)) == application
    assert len(loads(project)) == 1
    for kept in (project / "kept").glob("*.said"):
        assert kept.stat().st_mode & 0o077 == 0
        kept.write_text("{")
    assert applications(project).known(source(project)) is None


@pytest.mark.long
def test_the_answers_that_an_earlier_version_kept_are_known_and_not_current(project):
    application = applications(project).load(source(project))
    (kept,) = (project / "kept").glob("*.said")
    kept.write_text(kept.read_text().replace("'routes'", "'unknown'"))
    upgraded = applications(project)
    assert upgraded.known(source(project)) == application
    upgraded.load(source(project))
    upgraded.load(source(project))
    assert len(loads(project)) == 2


@pytest.mark.long
def test_a_bounded_number_of_files_is_kept(project, monkeypatch):
    monkeypatch.setattr(loader, "FILES_MAX", 2)
    here = applications(project)
    for number in range(4):
        own = source(project, celery_app=f"a{number}")
        here._write(own, ".out", "hello")
        os.utime(here._file(own, ".out"), (number, number))
    assert sorted(each.name[:2] for each in (project / "kept").iterdir()) == ["a2", "a3"]


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        (
            "import nothing_of_the_kind",
            "ModuleNotFoundError: No module named 'nothing_of_the_kind'",
        ),
        ("raise SystemExit('no settings')", "SystemExit: no settings"),
        (
            "import os; os.environ['SHOP_KEY']",
            (
                "'SHOP_KEY', a missing environment variable; set env.SHOP_KEY of the app "
                "\\(.*shop.py, line 2"
            ),
        ),
        ("raise OSError('amqp://u:hidden@h is away')", r"amqp://u:\*\*\*\*\*\*\*\*@h is away"),
        ("import os; print('bye', flush=True); os._exit(3)", "ended with 3: bye"),
    ],
)
def test_what_keeps_it_from_loading_is_the_reason(project, code, reason):
    (project / "shop.py").write_text(f"print('hello')\n{code}\n")
    with pytest.raises(WorkerStartFailed, match=reason) as failure:
        applications(project).load(source(project))
    assert "hidden" not in failure.value.detail
    assert f"with {sys.executable} in" in failure.value.detail
    (output,) = (project / "kept").glob("*.out")
    assert "hello" in output.read_text()


@pytest.mark.long
@pytest.mark.parametrize(
    ("module", "reason"),
    [("celery.py", "No module named 'stripe'"), ("other.py", "has no attribute 'celery'")],
)
def test_an_import_error_that_celery_hides_is_the_reason(project, module, reason):
    (project / "store").mkdir()
    (project / "store" / "__init__.py").touch()
    (project / "store" / module).write_text("import stripe\n")
    with pytest.raises(WorkerStartFailed, match=reason):
        applications(project).load(source(project, celery_app="store"))


@pytest.mark.long
def test_what_keeps_the_settings_of_django_from_loading_is_the_reason(project):
    """Celery would name a setting of its own."""
    (project / "project_settings.py").write_text('import os\nURL = os.environ["SHOP_BROKER"]\n')
    (project / "shop.py").write_text(
        "import os\nos.environ['DJANGO_SETTINGS_MODULE'] = 'project_settings'\n"
        "from celery import Celery\napp = Celery('shop')\n"
        "app.config_from_object('django.conf:settings', namespace='CELERY')\n"
    )
    with pytest.raises(WorkerStartFailed, match=r"set env\.SHOP_BROKER .*_settings\.py, line 2"):
        applications(project).load(source(project))


@pytest.mark.long
def test_a_broker_that_cannot_work_is_refused_unless_another_is_set_in_cyme(project):
    (project / "shop.py").write_text(
        "from celery import Celery\napp = Celery('shop', broker='rediscluster://key:s3cret@h')\n"
    )
    with pytest.raises(WorkerStartFailed, match=r"cannot use its broker: .* hash tag") as caught:
        applications(project).load(source(project))
    assert "s3cret" not in str(caught.value)
    env = (("CELERY_BROKER_URL", "redis://127.0.0.1:1/0"), ("CYME_SETS_BROKER", "1"))
    assert applications(project).load(source(project, env=env)).celery


def test_a_missing_driver_of_redis_is_named(project):
    (project / "shop.py").write_text(
        "import celery\napp = celery.Celery(broker='redis://127.0.0.1:1')\n"
        "app.connection_for_read = lambda: None.Redis  # as kombu 5.6 does\n"
    )
    with pytest.raises(WorkerStartFailed, match="No module named 'redis'"):
        applications(project).load(source(project))


def test_what_is_missing_is_named(project):
    here = applications(project)
    venv.create(project / "venv", with_pip=False)
    bare = str(project / "venv" / "bin" / "python")
    with pytest.raises(WorkerStartFailed, match="has no celery"):
        here.load(source(project, python=bare))
    with pytest.raises(WorkerStartFailed, match="no interpreter"):
        here.load(source(project, python="/no/python"))
    with pytest.raises(WorkerStartFailed, match="working directory"):
        here.load(source(project, workdir="/no/where"))
    odd = project / "odd"
    odd.write_text("#!/bin/sh\necho '{}'\n")
    odd.chmod(0o700)
    with pytest.raises(WorkerStartFailed, match="cannot read"):
        here.load(source(project, python=str(odd)))


def test_an_application_that_does_not_end_loading_is_given_up(project, monkeypatch):
    (project / "endless.py").write_text("import time\ntime.sleep(60)\n")
    monkeypatch.setattr("cyme.controller.application.loader.LOAD_TIMEOUT_S", 0.2)
    with pytest.raises(WorkerStartFailed, match="not load within"):
        applications(project).load(source(project, celery_app="endless"))
    (output,) = (project / "kept").glob("*.out")
    assert "most recent call first" in output.read_text(), "it tells where in its code it was"


@pytest.mark.long
def test_a_load_that_is_broken_off_ends_for_all_and_the_next_is_a_new_one(project):
    (project / "shop.py").write_text("open('begun', 'w')\nimport time\ntime.sleep(60)\n")
    here = applications(project)
    asking = [gevent.spawn(here.load, source(project)) for _ in range(2)]
    eventually((project / "begun").exists)
    (project / "shop.py").write_text(SHOP)
    here.break_off(source(project))
    assert here.load(source(project)).concurrency == 4
    gevent.joinall(asking, timeout=10)
    assert ["being reloaded on request" in str(each.exception) for each in asking] == [True] * 2


def test_reports_its_own_packages_and_the_arguments_of_its_tasks(project, tmp_path_factory):
    outside = tmp_path_factory.mktemp("etc")
    (outside / "machine_settings.py").touch()
    (outside / "plugin.py").write_text(
        "from celery import shared_task\n@shared_task(name='bill', bind=True)\n"
        "def bill(self, tenant, year=1): pass\n@shared_task(name='any')\ndef _(**all): pass"
    )
    (project / "prices.py").touch()
    (project / "shop.py").write_text(f"{SHOP}import machine_settings, plugin, prices")
    application = applications(project).load(source(project, env=(("PYTHONPATH", str(outside)),)))
    assert [name for name, _ in application.packages] == ["plugin", "prices", "shop"]
    arguments = dict(application.arguments)
    assert (arguments["bill"], arguments["pay"], "any" in arguments) == ("tenant year", "", False)


AWKWARD = """
import enum, pathlib
from celery import Task

class Names(str, enum.Enum):
    SHIP = "ship"

class Computed(Task):
    queue = property(lambda self: 1 / 0)

def ship(): pass
app.task(ship, name=Names.SHIP, base=Computed)
app.tasks["pay"].run.__signature__ = property()
app.conf.task_queues.append(Queue(Names.SHIP))
app.conf.beat_schedule = ["not a map"]
app.conf.timezone = "Nowhere/Land"
app.conf.broker_transport_options["visibility_timeout"] = float("inf")
app.conf.broker_use_ssl = {"ssl_ca_certs": pathlib.Path("certs/ca.pem")}
app.conf.worker_soft_shutdown_timeout = 25
"""


@pytest.mark.long
def test_details_that_cannot_be_read_do_not_fail_the_load(project):
    (project / "shop.py").write_text(SHOP + AWKWARD)
    application = applications(project).load(source(project))
    assert (application.tasks, application.declares("ship")) == (("pay", "ship"), True)
    assert application.broker_options.ssl == "{'ssl_ca_certs': 'certs/ca.pem'}"
    assert ("visibility_timeout" in application.left_out, application.soft_shutdown_s) == (True, 25)


@pytest.mark.long
def test_loads_on_a_python_without_files_in_memory(project, monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    assert applications(project).load(source(project)).tasks == ("pay",)


def test_entries_of_beat_are_judged_without_calling_a_router(project):
    (project / "shop.py").write_text(f"""{SHOP}
from celery.schedules import schedule
class Holidays(schedule): pass
app.conf.task_routes = [lambda *_, **__: open("routed", "w")]
app.conf.beat_schedule = dict(
    good=dict(task="pay", schedule=5),
    odd=dict(task="pay", schedule=Holidays(5)),
    wrong=dict(task="pay", schedule=5, args=[1]),
)""")
    entries = dict(applications(project).load(source(project)).beat_entries)
    assert entries["good"] == ""
    assert "Holidays" in entries["odd"]
    assert "takes 0 positional arguments" in entries["wrong"]
    assert not (project / "routed").exists()
