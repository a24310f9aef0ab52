"""A limit from the command to the worker: its figures, its explanation, a cancel, its removal."""

import pytest
import redis

from tests import own_servers
from tests.system.marks import BROKERS
from tests.system.post_office import PostOffice
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]


@pytest.mark.parametrize("broker", BROKERS)
@pytest.mark.long
@pytest.mark.feature("limits", "waiting")
def test_waiting_tasks_are_shown_explained_cancelled_and_released(open_post, broker):
    post = open_post(broker, max_concurrency=3)

    def figures():
        [limit] = post.branch.get("/post/limits/?details=1")
        return limit["in_use"], limit["waiting"], limit["ready"]

    post.send("sort", "acme-ltd")  # it runs before there is a limit, and counts
    eventually(lambda: post.runs("sort"), 30)
    assert post.cyme("limit post.sort -a post --at-once 1 --per label") == (
        "post.sort is limited to 1 at a time for each label, over all workers of post."
    )
    eventually(lambda: figures() == (1, 0, 0), 30)
    first, *_ = [post.send("sort", "acme-ltd") for _ in range(5)]
    post.send("stamp", "free")
    eventually(lambda: figures() == (1, 5, 0) and post.runs("stamp"), 30)
    eventually(lambda: post.branch.member(f"/cluster/tasks/{first}/", "state") == "PENDING", 10)

    def stages():
        counts = post.branch.member(f"/post/queues/{post.queue}/contents/", "counts")
        return counts["running"], counts["limited"], counts["queued"]

    eventually(lambda: stages() == (1, 5, 0), 30)

    explained = "5 tasks of post.sort wait with 1 value of label for the limit of 1 at once per"
    for subject in ("", "post", "post.sort", post.queue, first):
        assert explained in post.cyme(f"why {subject}")
    metrics = post.branch.ask("GET", "/metrics").body.decode()
    assert 'cyme_limit_waiting{app="post",name="post.sort"} 5.0' in metrics
    assert "acme-ltd" not in metrics + post.cyme("get limits -o json") + post.branch.log.read_text()

    assert post.result("cancel -a post --state PENDING --yes") == "5 tasks are cancelled."
    post.send("sort", "acme-ltd")
    eventually(lambda: figures() == (1, 6, 0), 30)
    (post.place / "acme-ltd").touch()
    eventually(lambda: figures() == (0, 0, 0), 30)
    assert post.runs("sorted") == ["acme-ltd"] * 2

    post.cyme("limit post.sort -a post --rate 1/h --per none")
    eventually(lambda: '"starts": 1' in next(post.place.rglob("limits/post.json")).read_text(), 10)
    for _ in range(3):
        post.send("sort", "acme-ltd")
    eventually(lambda: figures() == (0, 2, 0), 30)
    with post.stopped():
        eventually(lambda: figures() == (0, 0, 0), 30)  # they are back in their queue
        post.cyme("delete limit post.sort -a post")
    eventually(lambda: len(post.runs("sorted")) == 5, 30)
    eventually(lambda: post.branch.get("/cluster/limits/") == [], 10)


@pytest.mark.parametrize("broker", BROKERS)
@pytest.mark.soak
def test_paused_calls_are_listed_removed_and_resumed_within_their_limit(open_post, broker):
    post = open_post(broker, max_concurrency=3)
    post.branch.put("/post/", show_arguments=True)
    path = f"/post/queues/{post.queue}"

    def counts():
        found = post.branch.get(f"{path}/contents/")["counts"]
        return {stage: count for stage, count in found.items() if count}

    post.cyme("limit post.sort -a post --at-once 1")
    assert "ignore" not in post.cyme("pause task post.sort -a post --only label=acme")
    eventually(lambda: "acme" in next(post.place.rglob("limits/post.json")).read_text(), 10)
    removed, kept = [post.send("sort", "acme") for _ in range(2)]
    post.send("sort", "other")
    post.send("sort", "other")
    eventually(lambda: counts() == {"running": 1, "limited": 1, "paused": 2}, 30)
    assert "is paused for label=acme, with 2 waiting" in post.cyme("status")

    post.cyme(f"cancel {removed}")
    tasks = post.branch.post(f"{path}/peek/").json["tasks"]
    paused = {it["uuid"]: it["is_cancelled"] for it in tasks if it["stage"] == "paused"}
    assert paused == {removed: True, kept: False}
    assert "'acme'" in post.cyme(f"peek {post.queue} -a post --redeliver -o wide")

    post.cyme("resume task post.sort -a post")
    eventually(lambda: counts() == {"running": 1, "limited": 3}, 30)
    for label in ("acme", "other"):
        (post.place / label).touch()
    eventually(lambda: counts() == {}, 30)
    assert sorted(post.runs("sorted")) == ["acme", "other", "other"]


@pytest.mark.soak
def test_a_task_is_paused_and_listed_on_the_embedded_broker(start_branch, target):
    branch = start_branch()
    branch.put("/shop/")
    branch.put("/shop/queues/hooks/")
    branch.post("/shop/limits/cyme.tasks.webhook/pause/")
    branch.post(f"/shop/queue/hooks/{target.url}")

    def stages():
        return [each["stage"] for each in branch.get("/shop/queues/hooks/contents/")["tasks"]]

    assert stages() == ["queued"]
    branch.put("/shop/instances/w1/", queues="hooks")
    eventually(lambda: stages() == ["paused"], 90)
    assert not target.seen
    branch.post("/shop/limits/cyme.tasks.webhook/resume/")
    eventually(lambda: len(target.seen) == 1 and stages() == [], 30)


@pytest.mark.soak
def test_a_missing_permission_is_named(start_branch, room, redis_url):
    port = own_servers.free_port()
    server = redis.Redis(port=port)
    with own_servers.redis_server(room, port=port):
        eventually(lambda: own_servers.answers(server))
        post = PostOffice(start_branch(), room, f"redis://127.0.0.1:{port}/0", redis_url)
        post.cyme("limit post.sort -a post --at-once 1")
        keys = ["~post*", "~_kombu*", "~unacked*", "~dq.*", "~*pidbox*", "~cyme.[^l]*"]
        server.execute_command("ACL", "SETUSER", "default", "resetkeys", *keys)
        assert "~*cyme.limit.*" in post.cyme("limit post.stamp -a post --at-once 1", code=1)
        assert post.branch.get("/post/limits/") == ["post.sort"]
        assert "does not permit limits" in post.cyme("get limits")
        assert "The limit of post.sort holds back all its tasks" in post.cyme("why post", code=1)
        post.app.close()
