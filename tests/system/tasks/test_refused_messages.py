"""Messages that a worker cannot run are kept, and workers that discard them are listed."""

import json

import pytest

from tests.system.marks import BROKERS, REDIS, only_on
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]


@pytest.fixture(params=BROKERS)
def post(request, open_post):
    return open_post(request.param)


def publish(post, body, **options):
    options = {"content_type": "application/json", "content_encoding": "utf-8", **options}
    with post.app.producer_or_acquire() as producer:
        producer.publish(body, exchange="", routing_key=post.queue, **options)


@pytest.mark.soak
def test_refused_messages_are_listed_and_run_after_the_cause_is_fixed(post):
    def headers(uuid, **more):
        return {"id": uuid, "task": "post.mail", **more}

    body = json.dumps([["x"], {}, {}])
    refused = {
        post.send("renamed", "old-name"): ("post.renamed", "NotRegistered"),
        post.send("mail", "pickled", serializer="pickle"): ("post.mail", "ContentDisallowed"),
        **dict.fromkeys(("cut", "zipped"), ("post.mail", "DecodeError")),
        **dict.fromkeys(("eta", "shape", "no-id"), ("post.mail", "InvalidTaskError")),
        "alien": ("", "UnknownMessage"),
    }
    publish(post, "[[", headers=headers("cut"))
    publish(post, body, headers=headers("zipped", compression="application/x-gzip"))
    publish(post, body, headers=headers("eta", eta="tomorrow"))
    publish(post, "[1]", headers=headers("shape"))
    publish(post, body, headers={"task": "post.mail"}, correlation_id="no-id")
    publish(post, '{"hello": 1}', correlation_id="alien")

    def failures():
        tasks = post.tasks(f"state=FAILURE&app=post&queue={post.queue}")
        return {each["uuid"]: (each["name"], each["exception"].partition("(")[0]) for each in tasks}

    eventually(lambda: len(failures()) == len(refused), 30)
    assert failures() == refused
    assert post.branch.instance("post", "w1")["restarts"] == 0

    with post.stopped():
        (post.place / "mended").touch()
    assert "8 were sent again" in post.cyme("retry -a post --yes")
    eventually(lambda: (post.runs("renamed"), post.runs("mail")) == (["old-name"], ["pickled"]), 30)
    eventually(lambda: len(failures()) == 6, 30)
    assert "6 were sent again" in post.cyme("retry -a post --yes")


@pytest.mark.soak
@pytest.mark.redis
def test_an_item_of_a_redis_list_that_is_no_message_is_refused_and_the_worker_goes_on(open_post):
    post = open_post("redis")
    items = ('{"task": "post.mail"}', "hello", "[1]", '{"body": "e30=", "properties": {}}')
    with post.app.connection_for_write() as connection:
        connection.default_channel.client.lpush(post.queue, *items)
    post.send("mail", "after")
    eventually(lambda: post.runs("mail") == ["after"], 20)
    eventually(lambda: len(post.tasks(f"state=FAILURE&queue={post.queue}")) == len(items), 20)
    assert "not JSON with the properties" in post.cyme("why post", code=1)
    assert post.branch.instance("post", "w1")["restarts"] == 0


@pytest.mark.soak
@only_on(REDIS, "post")
def test_a_worker_started_by_hand_is_listed_with_the_messages_that_it_discarded(post):
    assert post.branch.get("/cluster/unmanaged-workers/") == []
    with post.worker_by_hand("-E"), post.stopped():
        for number in range(3):
            post.send("renamed", number)
        eventually(lambda: post.branch.get("/cluster/unmanaged-workers/")[0]["discarded"] == 3, 30)
        listed = post.cyme("get unmanaged-workers")
        assert f"hand@box running {post.queue} post" in listed
        assert "It discarded 3 messages (NotRegistered)" in listed
