"""Links from tasks to other tools, from the lines of the guide to the replies and the command."""

import json
import re
import subprocess
from urllib.parse import parse_qsl, unquote, urlsplit

import pytest

from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from tests.api.branch import ADMIN, OPERATOR, VIEWER
from tests.house.checkout import ROOT
from tests.support import WALL_S

GUIDE = (ROOT / "docs/howto/links.rst").read_text()
START_S = WALL_S // 60 * 60 - 3600


@pytest.fixture(autouse=True)
def failures(branch):
    """Let two tasks fail in the same way, ten minutes apart."""
    branch.client.put("/shop/instances/w1/?branch=branch1")
    for uuid, at in (("u1", START_S), ("u2", START_S + 600)):
        event = TaskEvent(TaskEventKind.FAILED, uuid, "w1@branch1", at, "shop.pay")
        branch.send_task_events("shop", replace(event, exception="KeyError(1)"))


def set_links(branch, path="/shop/", **links):
    assert branch.closed.put(path, json={"links": links}, headers=ADMIN).json["links"] == links


def links_of(branch, uuid):
    return branch.closed.get(f"/cluster/tasks/{uuid}/", headers=VIEWER).json["links"]


def period_in(url):
    return [int(each) / 1000 - START_S for each in url.split("/")[-2:]]


def test_the_lines_of_the_guide_give_the_queries_of_their_tools(branch):
    lines = re.findall(r"^    ((?:url|cyme set).*)", GUIDE, re.MULTILINE)
    script = "\n".join(['cyme() { printf "%s\\n" "${4#links.}"; }', *lines])
    words = subprocess.check_output(["bash", "-c", script], text=True).splitlines()
    set_links(branch, **dict(each.split("=", 1) for each in words))
    links = {name: urlsplit(url) for name, url in links_of(branch, "u1").items()}

    (pane,) = json.loads(dict(parse_qsl(links["Loki"].query))["panes"]).values()
    assert pane["queries"][0]["expr"] == '{app="shop"}|="u1"'
    assert int(pane["range"]["from"]) < START_S * 1000 < int(pane["range"]["to"])
    assert unquote(links["Kibana"].fragment) == (
        "/?_g=(time:(from:'2011-08-15T21:05:00Z',to:'2011-08-15T21:07:00Z'))"
        "&_a=(query:(language:kuery,query:'\"u1\"'))"
    )
    assert parse_qsl(links["Sentry"].query) == [("query", "celery_task_id:u1")]


def test_a_group_links_to_its_latest_task_in_its_whole_period(branch):
    set_links(branch, Logs="https://logs/{id}/{from_ms}/{to_ms}")
    (group,) = branch.client.get("/cluster/failures/").json["groups"]
    assert "/u2/" in group["links"]["Logs"]
    assert period_in(group["links"]["Logs"]) == [-60, 660]
    assert period_in(links_of(branch, "u2")["Logs"]) == [540, 660]


def test_the_period_covers_all_attempts_and_lasts_while_the_task_runs(branch):
    set_links(branch, Logs="https://logs/{from_ms}/{to_ms}")
    running = TaskEvent(TaskEventKind.STARTED, "r", "w1@branch1", START_S + 900, "a")
    branch.send_task_events("shop", running)
    first = Attempt(uuid="r", state="RETRY", started_at=START_S)  # only a history keeps it
    branch.service.task_reports.attempts = lambda task: ([first], True)
    start, end = period_in(links_of(branch, "r")["Logs"])
    assert (start, end > 3600) == (-60, True)


def test_the_links_of_an_instance_or_an_app_add_to_those_of_the_watch(branch, monkeypatch):
    of_watch = (("a", "http://watch"), ("b", "http://watch"))
    monkeypatch.setattr(
        branch.service, "parts", replace(branch.service.parts, watch_links=of_watch)
    )
    set_links(branch, b="http://app", c="http://app")
    assert links_of(branch, "u1") == {"a": "http://watch", "b": "http://app", "c": "http://app"}
    set_links(branch, "/shop/instances/w1/", d="http://own")
    assert links_of(branch, "u1") == {**dict(of_watch), "d": "http://own"}
    assert branch.closed.put("/shop/?links=", headers=OPERATOR).status_code == 403


def test_the_command_sets_and_shows_links(branch, url, cli, monkeypatch):
    monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].split()[1])
    assert "links" not in cli("describe task u1").out
    cli("set app shop links.My_logs=https://logs/{app}/{name}/{worker}/{host} links.b=http://b")
    cli("set app shop links.b=")
    section = "\nlinks\n  My_logs  https://logs/shop/shop.pay/w1%40branch1/branch1\n"
    assert section in cli("describe task u1").out
    (group,) = branch.client.get("/cluster/failures/").json["groups"]
    assert section in cli(f"describe failure {group['id']}").out
    assert "My_logs  https://logs/{app}/" in cli("describe app shop").out
