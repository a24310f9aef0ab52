"""No route, message, log or file of a branch has a secret of a task.

The routes come from ``/openapi.json`` and from the code of Flower's, so a new one joins by itself.
"""

import json
import re
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import ExitStack, suppress
from itertools import product
from pathlib import Path
from typing import NamedTuple

import pytest

import cyme.api.flower
from tests.alert_targets import alert_target
from tests.system.branches import clean_environment, free_port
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

NODE = "shop@pod"

#: These return the result backend's value as it is.
OF_BACKEND = frozenset(
    {"/{app}/query/{task}/result/", "/{app}/query/{task}/wait/", "/api/task/result/{task}"}
)

#: A route gets each of these queries that it accepts.
QUERIES = ("", "details=true", "follow=false", "timeout=0", f"refresh=1&workername={NODE}", "q=ann")
ENDLESS = ("/events/", "/wait/", "/masked/")


class Watch(NamedTuple):
    port: int
    directory: Path

    def ask(self, path, method="GET"):
        token = (self.directory / "admin.token").read_text().strip()
        url = f"http://127.0.0.1:{self.port}{path}"
        request = urllib.request.Request(
            url, None, {"Authorization": f"Bearer {token}"}, method=method
        )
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
    watch = Watch(free_port(), room / "branch")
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


@pytest.mark.long
@pytest.mark.timeout(600)
def test_no_planted_secret_is_found(room, scene):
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
    assert [name for name, text in texts.items() if SECRET.lower() in text.lower()] == []

    reveal = f"/watched/query/{tasks['issued']}/reveal/"
    assert f"{SECRET}-word" in watch.ask(reveal, "POST")[1]
    eventually(lambda: reveal in watch.ask("/cluster/audit/")[1], 30)
