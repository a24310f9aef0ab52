"""No route, message, log, plan or file has a secret of a task, nor the broker after a deletion.

The routes come from ``/openapi.json`` and from the code of Flower's, so a new one joins by itself.
"""

import json
import os
import re
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import ExitStack, suppress
from itertools import product
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import pytest
import redis

import cyme.api.flower
from cyme.worker_protocol.failed_tasks import MESSAGES
from tests.alert_targets import alert_target
from tests.system.branches import clean_environment, free_port
from tests.system.command import Cyme
from tests.waiting import eventually

#: Every planted secret has this text. The application's code does not, as tracebacks quote that.
SECRET = "pLanted"

SHOP = """
import os, time
import cyme.attach
from celery import Celery

app = Celery("shop", broker=os.environ["SHOP_BROKER"], backend=os.environ["SHOP_BROKER"])

@app.task
def log_in(user, password):
    return {"user": user, "access_token": password + "2", "echo": password}

@app.task
def issue(user):
    return {"user": user, "jwt": os.environ["SHOP_WORD"]}

@app.task(autoretry_for=[OSError], max_retries=1, default_retry_delay=0)
def connect(settings):
    try:
        raise KeyError(f"no account has {settings['a']['b']['c']['password']}")
    except KeyError as exc:
        raise OSError(f"login refused for {settings}") from exc

@app.task
def call():
    word = os.environ["SHOP_WORD"]
    raise ValueError(f"redis://:{word}@db is down, api_key={word}")

@app.task
def nap(*args, **kwargs):
    time.sleep(600)
"""

SEND = """
import json, os
from shop import *

word = os.environ["SHOP_WORD"]
given = {"user": "ann", "cvv": word}
nested = {"a": {"b": {"c": {"order": 61007, "password": word}}}}
sent = {
    "done": log_in.delay(user="ann", password=word),
    "issued": issue.delay("ann"),
    "failed": connect.delay(nested),
    "unkeyed": [call.delay() for _ in range(30)][0],
    "running": nap.apply_async([word], given, argsrepr="(<hidden>,)"),
    "scheduled": nap.apply_async(kwargs=given, countdown=3600),
    "waiting": nap.apply_async(kwargs=given, queue="later"),
}
print(json.dumps({name: each.id for name, each in sent.items()}))
"""

SEND_TO_INSTANCE = """
import os
from shop import *

word = os.environ["SHOP_WORD"]
log_in.apply_async(kwargs={"user": "ann", "password": word}, queue="mall")
issue.apply_async(["ann"], queue="mall")
connect.apply_async([{"a": {"b": {"c": {"order": 61007, "password": word}}}}], queue="mall")
call.apply_async(queue="mall")
"""

FLEET = """
[apps.mall]
celery_app = "shop"
workdir = "{room}"
env = {{ SHOP_BROKER = "{broker}", SHOP_WORD = "{word}", C_FORCE_ROOT = "1" }}

[apps.mall.queues.mall]

[apps.mall.instances.m1]
queues = ["mall"]
"""

NODE = "shop@pod"

#: These return the result backend's value as it is.
OF_BACKEND = frozenset(
    {"/{app}/query/{task}/result/", "/{app}/query/{task}/wait/", "/api/task/result/{task}"}
)

#: A route gets each of these queries that it accepts.
QUERIES = ("", "details=true", "follow=false", "timeout=0", f"refresh=1&workername={NODE}", "q=ann")
ENDLESS = ("/events/", "/wait/", "/masked/")


class Branch(NamedTuple):
    port: int
    directory: Path

    @property
    def token(self):
        return (self.directory / "admin.token").read_text().strip()

    def cyme(self, *words):
        """Run the command as an administrator, and return all that it prints."""
        env = {"CYME_URL": f"http://127.0.0.1:{self.port}", "CYME_TOKEN": self.token}
        with patch.dict(os.environ, env):
            ran = Cyme()(*words, code=None)
        return ran.out + ran.err

    def ask(self, path, method="GET", token=None):
        url = f"http://127.0.0.1:{self.port}{path}"
        headers = {"Authorization": f"Bearer {token or self.token}"}
        request = urllib.request.Request(url, None, headers, method=method)
        try:
            reply = urllib.request.urlopen(request, timeout=90)
        except urllib.error.HTTPError as refusal:
            reply = refusal
        with reply:
            return reply.status, reply.read().decode(errors="replace")

    def get(self, path, method="GET"):
        with suppress(OSError):
            status, text = self.ask(path, method)
            return json.loads(text) if status < 300 else {}
        return {}


def routes_of(watch):
    own = watch.get("/openapi.json")["paths"]
    code = "".join(it.read_text() for it in Path(cyme.api.flower.__file__).parent.glob("*.py"))
    return {path for path in own if "get" in own[path]} | set(re.findall(r'"GET (/\S*)"', code))


def requests_of(route, tasks):
    names = re.findall(r"{(\w+)}", route)
    values = {"app": ["watched"], "node": [NODE], "task": tasks, "uuid": tasks}
    others = ["later", "celery"] if "queues" in route else ["shop.connect"]
    queries = [it for it in QUERIES if it.startswith(("follow", "timeout"))]
    for chosen in product(*(values.get(name, others) for name in names)):
        path = route.format(**dict(zip(names, chosen, strict=True)))
        for query in queries if route.endswith(ENDLESS) else QUERIES:
            yield f"{path}?{query}"


@pytest.fixture
def scene(room, redis_url):
    """Yield a watch with Flower's routes, the ids of its tasks, and what it has sent out."""
    (room / "shop.py").write_text(SHOP)
    watch = Branch(free_port(), room / "branch")
    variables = clean_environment(room) | {"SHOP_BROKER": redis_url}
    of_shop = variables | {"SHOP_WORD": f"{SECRET}-word"}
    with ExitStack() as stack:
        target = stack.enter_context(alert_target())
        of_watch = variables | {
            "CYME_INSTANCE_DIR": str(watch.directory),
            "CYME_ALERT_URL": f"{target.url}/alerts",
            "CYME_TRACES_URL": f"{target.url}/traces",
            "CYME_ALERT_QUEUE_DEPTH": "1",
            "CYME_LOGLEVEL": "debug",
        }
        flower = ("-A", "shop", "flower", "--address=127.0.0.1", f"--port={watch.port}")
        worker = ("-A", "shop", "worker", "-n", NODE, "-P", "threads", "-c", "3")
        for name, env, command in (
            ("watch", of_watch, ("cyme.cli", *flower)),
            ("worker", of_shop, ("celery", *worker)),
        ):
            log = stack.enter_context((room / f"{name}.log").open("w"))
            process = subprocess.Popen(
                [sys.executable, "-m", *command], cwd=room, env=env, stdout=log, stderr=log
            )
            stack.callback(process.wait)
            stack.callback(process.kill)
        eventually(lambda: NODE in watch.get("/api/workers?refresh=1"), 180)
        eventually(lambda: reports_full_depth(watch, room, of_shop), 90)
        watch.get("/watched/queues/later/", "PUT")
        tasks = json.loads(run(room, of_shop, SEND))
        states = {"failed": "FAILURE", "running": "STARTED", "scheduled": "RECEIVED"}
        for name, state in states.items():
            path = f"/cluster/tasks/{tasks[name]}/"
            eventually(lambda: watch.get(path).get("state") == state, 90)  # noqa: B023 - called at once
        yield watch, tasks, target.sent


def run(room, env, code):
    return subprocess.run(
        [sys.executable, "-c", code], cwd=room, env=env, capture_output=True, check=True, timeout=90
    ).stdout


def reports_full_depth(watch, room, env):
    run(room, env, "from shop import *; issue.delay([[[[4711]]]])")
    return watch.get("/cluster/tasks/?q=4711")


def leaks(texts):
    """Return the words before the first planted secret of each text, by the text's name."""
    parts = {name: text.lower().partition(SECRET.lower()) for name, text in texts.items()}
    return {name: before[-80:] for name, (before, found, _) in parts.items() if found}


def plans_and_logs(branch, room, broker):
    """Run tasks on an instance that a fleet file creates. Return the plans and the logs."""
    word = f"{SECRET}-word"
    file = room / "fleet.toml"
    file.write_text(FLEET.format(room=room, broker=broker, word=word))
    texts = {"first plan": branch.cyme("apply", "-f", str(file), "--yes", "--wait")}
    file.write_text(FLEET.format(room=room, broker=broker, word=f"{SECRET}-new"))
    for form in ("table", "json"):
        texts[f"{form} plan"] = branch.cyme("apply", "-f", str(file), "--dry-run", "-o", form)
    assert all("SHOP_WORD" in text for text in texts.values()), texts

    env = clean_environment(room) | {"SHOP_BROKER": broker, "SHOP_WORD": word}
    run(room, env, SEND_TO_INSTANCE)
    path = "/mall/instances/m1/log/"
    viewer = re.findall(r"cyme_\S+", branch.cyme("token", "create", "ann", "--role", "viewer"))[0]
    eventually(lambda: branch.get("/mall/copies/") == {"count": 2}, 90)
    eventually(lambda: branch.ask(path)[1].count(" succeeded in ") == 2, 30)
    texts["log"] = branch.ask(path, token=viewer)[1]
    assert "login refused" in texts["log"]
    # The file has the application's errors as it has raised them, like that of a plain worker.
    [log] = branch.directory.rglob("m1/worker.log")
    texts["successes"] = "\n".join(re.findall(".* succeeded in .*", log.read_text()))
    return texts


@pytest.mark.long
@pytest.mark.timeout(600)
def test_no_planted_secret_is_found(room, scene, redis_url, start_branch):
    watch, tasks, sent = scene
    routes = routes_of(watch)
    assert {"/api/tasks", "/metrics", "/cluster/tasks/"} | OF_BACKEND <= routes
    texts = {}
    for route in sorted(routes - OF_BACKEND):
        texts |= {path: watch.ask(path)[1] for path in requests_of(route, list(tasks.values()))}
    for path in ("/cluster/tasks/cancel/", "/cluster/tasks/retry/"):
        texts[path] = watch.ask(f"{path}?dry_run=true", "POST")[1]
        assert "********" in texts[path]
    texts["peek"] = watch.ask("/watched/queues/later/peek/", "POST")[1]
    assert "********" in texts["peek"]
    assert "<hidden>" in texts[f"/api/workers?refresh=1&workername={NODE}"]
    assert "61007" in texts[f"/cluster/tasks/{tasks['failed']}/?"]
    assert "no account has ********" in texts[f"/cluster/tasks/{tasks['failed']}/?"]
    assert '"jwt":"********"' in texts[f"/watched/query/{tasks['issued']}/masked/?timeout=0"]
    assert watch.get(f"/cluster/tasks/?q={SECRET}") == []

    def has_sent(path, text):
        return any(each.path.endswith(path) and text in each.body for each in sent)

    eventually(lambda: has_sent("/traces", b"shop.connect") and has_sent("/alerts", b""), 240)
    texts |= {f"sent {at}": each.body.decode(errors="replace") for at, each in enumerate(sent)}
    for file in (room / "watch.log", *watch.directory.rglob("*")):
        with suppress(OSError):  # a folder, a socket, or a file that has just gone
            texts[str(file)] = file.read_bytes().decode(errors="replace")
    assert any("shop.connect" in text for name, text in texts.items() if ".sqlite" in name)
    assert leaks(texts) == {}

    reveal = f"/watched/query/{tasks['issued']}/reveal/"
    assert f"{SECRET}-word" in watch.ask(reveal, "POST")[1]
    eventually(lambda: reveal in watch.ask("/cluster/audit/")[1], 30)

    started = start_branch()  # at the watch's log level, its workers would log their results
    branch = Branch(started.port, started.directory)
    assert leaks(plans_and_logs(branch, room, redis_url)) == {}

    with redis.Redis.from_url(redis_url) as client:

        def copies():
            return [each for each in client.hvals(MESSAGES) if b"shop.connect" in each]

        assert len(copies()) == 2
        watch.cyme("delete", "app", "watched", "--yes")
        [of_mall] = copies()
        assert b"m1@" in of_mall
        branch.cyme("delete", "app", "mall", "--force", "--yes")
        assert copies() == []
