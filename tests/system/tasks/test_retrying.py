"""Failed tasks are grouped by cause and run again, and a retry says what it cannot do."""

import json

import pytest
import redis
from celery import chord, group

from tests.system.marks import BROKERS
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]


@pytest.fixture(params=BROKERS)
def post(request, open_post):
    return open_post(request.param)


@pytest.mark.feature("retrying")
def test_failures_run_again_by_cause_by_group_and_without_events(post, monkeypatch):
    monkeypatch.setattr("cyme.cli.reruns.PROGRESS_S", 0.0)

    def weigh(label):
        return post.app.signature("post.weigh", (label,))

    def failures():
        return json.loads(post.cyme("get failures -o json"))["items"]

    for number in range(5):
        post.send("weigh", number)
    post.send("renamed", "x")
    members = group([weigh("g1"), weigh("g2")], app=post.app).apply_async().id
    callback = post.app.signature("post.stamp", ("callback",), immutable=True)
    whole = chord([weigh("c1"), post.app.signature("post.mail", ("c2",))], callback, app=post.app)
    result = whole.apply_async()
    eventually(lambda: len(post.tasks("state=FAILURE")) == 9 and result.failed(), 30)
    scales, unknown = failures()
    assert (scales["count"], scales["exception"]) == (8, "ValueError")
    assert scales["place"].startswith("post.py:")
    assert (unknown["count"], unknown["names"]) == (1, ["post.renamed"])

    post.branch.stop()  # the worker goes on, and nobody reads its events
    unheard = post.send("weigh", "unheard")
    post.send("stamp", "after")
    eventually(lambda: post.runs("stamp") == ["after"], 30)
    post.branch.start()
    assert [each["id"] for each in failures()] == [scales["id"], unknown["id"]]
    assert len(post.tasks(f"failure={scales['id']}")) == 8

    (post.place / "mended").touch()
    assert "2 were sent again" in post.cyme(f"retry {members}")
    forecast = post.cyme(f"retry --failure {scales['id']} --dry-run")
    assert "6 would be sent again" in forecast
    assert "belong to a chord" not in forecast, "the retry reopens it"
    done = post.cyme(f"retry --failure {scales['id']} --rate 1.5 --yes")
    assert " of 6 sent; about " in done
    assert "6 were sent again" in done
    assert "1 was sent again" in post.cyme("retry -a post --name post.weigh --yes")
    eventually(lambda: len(post.runs("weigh")) == 9, 30)
    # Redis has kept no event of its failure, and those of its new run follow the run.
    path = f"/cluster/tasks/{unheard}/"
    eventually(lambda: post.branch.ask("GET", path).json.get("name") == "post.weigh", 30)
    post.send("stamp", "last")
    eventually(lambda: sorted(post.runs("stamp")) == ["after", "callback", "last"], 30)

    # Only the copy of the unknown task is left, and it goes with the app.
    assert post.branch.member("/post/copies/", "count") == 1
    assert "may be left" not in post.cyme("delete app post --force --yes")
    post.branch.put("/post/", broker=post.app.conf.broker_url)
    assert post.branch.member("/post/copies/", "count") == 0


@pytest.mark.redis
@pytest.mark.long
def test_copies_give_way_to_the_application_and_a_retry_reports_that(open_post):
    post = open_post("redis")
    for number in range(3):
        post.send("weigh", number)
    eventually(lambda: len(post.tasks("state=FAILURE")) == 3, 30)
    eventually(lambda: post.branch.member("/post/storage/", "failed_tasks") == 3, 30)
    assert "copies of failed tasks 3" in post.cyme("describe app post")
    with redis.Redis.from_url(post.app.conf.broker_url) as client:
        client.setrange("ballast", 50_000_000, "x")
        limit = client.config_get("maxmemory")["maxmemory"]
        client.config_set("maxmemory", int(client.info("memory")["used_memory"] * 1.1))
        try:
            eventually(lambda: post.branch.member("/post/storage/", "gave_way") == 3, 60)
            assert "Redis is nearly full" in post.cyme("describe app post")
        finally:
            client.config_set("maxmemory", limit)
    assert "memory to the application: 3." in post.cyme("retry -a post --dry-run")
