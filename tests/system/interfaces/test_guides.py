"""A reader types the first example of each how-to guide, in the situation that it assumes.

Each test has the name of its guide. The tests that take ``shop`` share one branch, and undo their
changes.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path
from uuid import uuid4

import pytest

from tests import package_index
from tests.house.checkout import ROOT
from tests.house.tutorial import examples, shows
from tests.own_servers import postgres_server
from tests.system.branches import clean_environment
from tests.system.computers import office as open_office
from tests.system.desk import Desk
from tests.system.shipped import company as open_company

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(600)]

SHOP = """\
import os, time
from celery import Celery

app = Celery("shop")
IS_FAULTY, KEPT = "FAULTY" in os.environ, []

@app.task
def add(x, y):
    return x + y

@app.task
def charge():
    raise ConnectionError("the bank does not answer")

@app.task
def call_api(tenant):
    pass

@app.task
def report(seconds=0.1):
    time.sleep(seconds)

@app.task
def resize():
    time.sleep(0.3)

@app.task
def export():
    time.sleep(1.1 if IS_FAULTY else 0.1)
    KEPT.append(b"x" * 2 * 10**6 * IS_FAULTY)
"""

BRANCH = "cyme-branch :8000 -i branch1 -D cyme/branch1/"
APP = "cyme create app shop celery_app=shop workdir=/srv/shop python=/srv/shop/venv/bin/python"
REDIS = "redis://localhost:6379/0"

_NUMBERS = count(1)


def new_desk(office):
    """Return a new computer that has the shop's code and its environment."""
    desk = Desk(office.computer(f"server{next(_NUMBERS)}"))
    desk.save("/srv/shop/shop.py", SHOP)
    desk.add_environment("/srv/shop/venv")
    return desk


def start_shop(desk, parameters=""):
    desk.serve(BRANCH)
    desk.run(APP)
    desk.run(f"cyme create instance w1 -a shop {parameters} --wait")


def start_redis(desk):
    desk.serve("redis-server --bind 127.0.0.1 --save ''", ready="Ready to accept connections")


@pytest.fixture(scope="module")
def office(tmp_path_factory):
    with open_office(tmp_path_factory.mktemp("guides")) as office:
        yield office


@pytest.fixture
def desk(office):
    """A computer on which nothing runs."""
    with closing(new_desk(office)) as desk:
        yield desk


@pytest.fixture(scope="module")
def shop(office):
    """A computer with the branch ``branch1``, the app ``shop`` and its instance ``w1``."""
    with closing(new_desk(office)) as desk:
        start_shop(desk, "max_concurrency=2")
        yield desk


@pytest.fixture
def afterwards(shop):
    """Takes a command that undoes a change of the shared shop."""
    with ExitStack() as stack:
        yield lambda line: stack.callback(shop.run, line)


# --- get started ---------------------------------------------------------------------------------


def test_install(tmp_path):
    """pip needs the package index, so this example runs in the machine's own network."""
    source = tmp_path / "source"
    shutil.copytree(ROOT / "cyme", source / "cyme", ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "setup.py", "README.rst", "LICENSE"):
        shutil.copy(ROOT / name, source)
    commands = examples("install")[0]
    script = "\n".join(each.line.removeprefix("sudo ") for each in commands)
    python = Path(sys.executable).resolve()
    environment = clean_environment(Path.home()) | {"PATH": f"{python.parent}:{os.defpath}"}
    environment.pop("PYTHONPATH", None)
    done = subprocess.run(
        ["bash", "-ec", script.replace("/opt/", f"{tmp_path}/opt/")],
        cwd=source,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert shows("".join(each.shown for each in commands), done.stdout), done.stdout


ADAS_APPLICATION = """\
from celery import Celery

app = Celery("shop", include=["orders.tasks"])
app.conf.task_routes = {"orders.tasks.mail": {"queue": "mails"}}
app.conf.beat_schedule = {"sum": {"task": "orders.tasks.add", "schedule": 2, "args": (2, 3)}}
"""
ADAS_TASKS = """\
from celery import shared_task
from celery.utils.log import get_task_logger

@shared_task
def add(x, y):
    get_task_logger(__name__).info("adding %s and %s", x, y)
    return x + y

@shared_task
def mail():
    pass
"""


def test_develop(desk):
    desk.save("/home/ada/shop/shop/__init__.py", "")
    desk.save("/home/ada/shop/shop/celery.py", ADAS_APPLICATION)
    tasks = desk.save("/home/ada/shop/orders/tasks.py", ADAS_TASKS)
    desk.add_environment("/home/ada/shop/.venv")
    desk.directory = desk.path("/home/ada/shop")

    def save_after_a_task():
        desk.ask_until("cyme get tasks", "SUCCESS")
        tasks.write_text(f"{ADAS_TASKS}# changed\n")

    # Only a terminal gets the password. Other output gets the name of a file with that line.
    line = "export CELERY_BROKER_URL=redis://:...@127.0.0.1:41873/0"
    # The worker starts while the schedules load, so either line may come first.
    ready = "10:15:02 cyme     The worker is ready after 1.9 s.\n"
    replacing = {line: ". .../broker.env", ready: ""}
    desk.play("develop", replacing=replacing, meanwhile=save_after_a_task)


def test_watch(desk):
    start_redis(desk)
    celery = f"celery --workdir /srv/shop -A shop -b {REDIS}"
    worker = desk.serve(f"{celery} worker -c 1 -l INFO", ready="ready.")

    def fail_twice():
        desk.await_in(worker, "Events of group {task} enabled by remote.")
        desk.run(f"{celery} call shop.charge; {celery} call shop.charge")

    desk.play("watch", meanwhile=fail_twice)


def test_flower(desk):
    start_redis(desk)
    desk.play("flower")


def test_store(desk):
    start_redis(desk)
    celery = f"celery --workdir /srv/shop -A shop -b {REDIS}"
    desk.serve(f"{celery} worker -c 1 -E -l INFO", ready="ready.")
    watch, query = examples("store")[0]
    with postgres_server() as server:
        urls = "postgresql://cyme@db/shop", shlex.quote(server.socket_url)
        desk.serve(watch.line.replace(*urls), ready="listening to the events")
        desk.run(f"{celery} call shop.charge")
        desk.ask_until(query.line.replace(*urls), query.shown, 0)


def test_attach(desk):
    """The tests have the large wheel. ``tests/inside/attached`` builds and runs the small one."""
    start_redis(desk)
    desk.variables |= {"CELERY_BROKER_URL": REDIS, "CYME_PROBE_DIR": str(desk.directory)}
    worker, probe = examples("attach")[0]
    desk.serve(f"cd /srv/shop; {worker.line.replace('cyme_worker', 'cyme')}", ready="[queues]")
    command = probe.line.replace("cyme-probe", f"{sys.executable} -m cyme.probe")
    desk.ask_until(command, probe.shown, 0)


SENDER = """\
import time, shop

print("sends", flush=True)
while True:
    shop.report.delay()
    time.sleep(0.2)
"""


def test_rollouts(desk):
    """The pipeline has only the watch's address, and the token of a viewer."""
    start_redis(desk)
    token = uuid4().hex
    access = f"CYME_APP_TOKEN=shop:viewer:{token} CYME_REQUIRE_TOKEN=true"
    desk.serve(f"{access} cyme watch {REDIS} -a shop --state-dir watch")
    desk.variables |= {"CYME_URL": "http://127.0.0.1:8000", "CYME_TOKEN": token}
    celery = f"celery --workdir /srv/shop -A shop -b {REDIS}"
    worker = f"CYME_APP=shop CYME_GROUP=default {celery} worker -c 1 --include cyme.attach -l INFO"
    desk.serve(f"CYME_RELEASE=v41 {worker} -n old", ready="ready.")
    desk.ask_until("cyme get releases -a shop", "v41")
    desk.save("/srv/shop/send.py", SENDER)
    desk.serve(f"CELERY_BROKER_URL={REDIS} /srv/shop/venv/bin/python /srv/shop/send.py", "sends")
    desk.serve(f"CYME_RELEASE=v42 {worker} -n new", ready="ready.")
    desk.play("rollouts")


def test_run_workers(desk):
    desk.play("run-workers")


UNIT = f"""\
[Service]
WorkingDirectory=/srv/shop
Environment=CELERY_BROKER_URL={REDIS} SECRET_KEY=hush
ExecStart=/srv/shop/venv/bin/celery -A shop worker
"""


def test_migrate(desk):
    desk.save("celery.service", UNIT)
    desk.play("migrate")


def test_large_applications(desk):
    """The recipes for Airflow and Nautobot run in ``workers/test_large_applications.py``."""
    python = desk.path("/srv/shop/venv/bin/python")
    program = f"#!{python}\nimport sys\nfrom shop import app\napp.start(sys.argv[2:])\n"
    desk.save("/srv/shop/venv/bin/shop-server", program).chmod(0o755)
    desk.serve(BRANCH)
    desk.play("large-applications")
    desk.run("cyme create instance w1 -a shop --wait")


@pytest.mark.parametrize(
    ("number", "folder", "fleet", "service"),
    [(0, "", "/srv/fleet.toml", "watch"), (1, "branch", "/srv/shop/fleet.toml", "workers")],
)
def test_containers(desk, number, folder, fleet, service):
    """The image's command runs without a container. ``tests/system/platforms`` runs the images."""
    files = ROOT / "docs/containers" / folder
    desk.save(fleet, (files / "fleet.toml").read_text())
    command = re.findall(r"^CMD (.*)", (files / "Dockerfile").read_text(), re.MULTILINE)[0]
    start_redis(desk)
    desk.variables |= {"CYME_BROKER": REDIS} | ({"CYME_APP": "shop"} if service == "watch" else {})
    without_docker = {
        examples("containers")[number][0].line: shlex.join(json.loads(command)),
        f"docker compose exec {service} ": "",
    }
    desk.play("containers", number, replacing=without_docker)


# --- run your application ------------------------------------------------------------------------


def test_deploy(tmp_path):
    with open_company(tmp_path) as company:
        company.add_machine("m1")
        company.add_machine("m2")
        laptop = Desk(company.laptop, company.project)
        laptop.run("echo .env > .gitignore; git init -q; git add .")
        laptop.run("git -c user.name=Ada -c user.email=ada@example.com commit -qm 'Open the shop'")
        laptop.play("deploy")


def test_other_user():
    with tempfile.TemporaryDirectory() as room, open_company(Path(room)) as company:
        Path(room).chmod(0o755)
        package_index.add_module(company.index, "async_timeout", "5.0", "timeout = None")
        company.add_machine("m1", "-D", f"{room}/branch")
        company.deploy("--env-file", ".env")
        Desk(company.laptop, company.project).play("other-user")


def test_staging(tmp_path):
    with open_company(tmp_path) as company:
        company.add_machine("m1")
        company.deploy("--env-file", ".env")
        laptop = Desk(company.laptop, company.project)
        laptop.run("cp .env .env.staging")
        laptop.play("staging", exit_code=5)


def test_logs(shop):
    shop.run("cyme restart w1 --wait")  # The lines of its start must be among the latest.
    shop.play("logs")


def test_links(shop, afterwards):
    afterwards("cyme set app shop links=")
    shop.play("links")


def test_restart(shop):
    shop.play("restart")


def test_scale(shop, afterwards):
    afterwards("cyme scale shop --off")
    shop.play("scale")


def test_schedule(shop, afterwards):
    afterwards("cyme delete schedule nightly -a shop")
    shop.play("schedule")


def test_limit(shop, afterwards):
    afterwards("cyme delete limit shop.call_api -a shop")
    shop.play("limit")


def test_fleet_file(shop):
    shop.play("fleet-file", exit_code=1)


# --- find and fix problems -----------------------------------------------------------------------


def test_stuck_queue(desk):
    """A task counts as hung only after a minute, so this test takes that long."""
    desk.serve(BRANCH)
    desk.run(f"{APP}; cyme create queue orders -a shop")
    desk.run("cyme create instance w1 -a shop --queues orders --wait")
    send = "cyme send shop shop.report --queue orders"
    desk.run(f"for _ in 1 2 3 4 5; do {send} --wait; done")
    desk.run(f"{send} 3600; {send}; {send}")
    desk.run("cyme create instance w2 -a shop --queues orders --wait")
    desk.play("stuck-queue", replacing={"12 min": "..."}, exit_code=1)


def test_review(desk):
    start_shop(desk, "stop_timeout=10")
    desk.run("cyme send shop shop.report 14 --wait")
    desk.play("review")


def test_retry(desk):
    start_shop(desk)
    desk.run("cyme send shop shop.charge; cyme send shop shop.charge")
    desk.run("cyme send shop shop.add 2 3 --wait")  # it ends after both
    failure = desk.run("cyme get failures -o jsonpath='{.items[0].id}'").strip()
    desk.play("retry", replacing={"173f9d23c4": failure})


def test_waiting(desk):
    start_shop(desk)
    desk.run("cyme send shop shop.report --countdown 600")
    desk.ask_until("cyme get tasks --name shop.report", "RECEIVED")
    desk.play("waiting")


def test_cancel(shop):
    shop.run("cyme send shop shop.export --countdown 600")
    shop.ask_until("cyme get tasks --name shop.export", "RECEIVED")
    shop.play("cancel")


def test_slow_tasks(desk):
    exports = "for _ in {1..10}; do cyme send shop shop.export --wait; done"
    start_shop(desk)
    desk.run(f"{exports.replace('export', 'resize')}; {exports}")  # KEEPS needs several runs
    desk.run("cyme deploy shop env.FAULTY=1 --watch 1")
    desk.run(exports)
    # The column CHANGE needs the runs of the day before.
    desk.play("slow-tasks", replacing={"2.9x": "-", "1.0x": "-"})


CHAT = """\
from http.server import BaseHTTPRequestHandler, HTTPServer

class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"ok")

server = HTTPServer(("127.0.0.1", 9000), Webhook)
print("The chat is ready.", flush=True)
server.serve_forever()
"""


def test_alerts(shop, afterwards):
    shop.save("chat.py", CHAT)
    shop.serve("python chat.py")
    shop.save("webhook-url.txt", "http://127.0.0.1:9000/hooks/ops\n")
    afterwards("cyme alert-target delete ops")
    shop.play("alerts")


def test_prometheus(shop):
    shop.run("cyme send shop shop.add 2 3 --wait")
    shop.play("prometheus")


# --- operate a cluster ---------------------------------------------------------------------------


def test_production(shop):
    shop.play("production")


def test_service(desk):
    """systemd cannot run here, so the command starts a detached branch and no service.

    ``test_the_service_from_init_to_leave`` of ``cluster/test_guest.py`` runs the service.
    """
    desk.play("service", replacing={"sudo /opt/cyme/bin/": ""})


def test_cluster(desk, office):
    desk.play("cluster", replacing={"amqp://cyme:secret@rabbit//": office.broker})


def test_access(desk, office):
    desk.run(f"CYME_BROKER={office.broker} cyme-branch init")
    desk.play("access")


def test_rotate_secret(desk, office):
    desk.run(f"CYME_BROKER={office.broker} cyme-branch init --id m1")
    desk.run("cyme invite --machine autoscaling")
    desk.play("rotate-secret")


def test_proxy(desk):
    desk.play("proxy")


def test_django_login(desk):
    desk.play("django-login")


def test_maintenance(desk):
    desk.serve("cyme-branch :8001 -i branch2 -D cyme/branch2/")
    desk.run(APP)
    desk.run("cyme create instance w1 -a shop --wait")
    desk.serve(BRANCH)
    desk.ask_until("cyme get branches", "branch1 alive\nbranch2 alive")
    desk.play("maintenance")


def test_upgrade(shop):
    shop.play("upgrade")


def test_backup(desk):
    desk.serve(BRANCH)
    desk.run("cyme create app shop")
    desk.play("backup")


def test_leave(shop, afterwards):
    shop.run("cyme limit shop.call_api -a shop --at-once 20")
    afterwards("cyme delete limit shop.call_api -a shop")
    shop.play("leave")
