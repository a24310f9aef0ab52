"""Cyme follows an application's relative paths, exchanges and soft shutdown."""

from urllib.parse import urlsplit

import pytest

from tests.own_servers import redis_over_tls, tls_before
from tests.system.marks import BROKERS
from tests.system.post_office import PostOffice
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.soak, pytest.mark.timeout(240)]

SECURE = """
from celery import Celery
app = Celery("secure", broker={url!r})
app.conf.update(task_default_queue={queue!r}, broker_use_ssl={tls!r})
"""

TOPIC = """
from kombu import Exchange, Queue
name = os.environ["POST_QUEUE"]
news = Exchange(name, "topic")
app.conf.task_queues = [Queue(name + each, news, "push.#") for each in ("", "-b", "-c")]

@app.task(name="post.push", bind=True)
def push(self):
    if not os.path.exists("first"):
        open("first", "w").close()
    elif not os.path.exists("mended"):
        note("failed", "")
        raise ValueError("not yet")
    note("push", self.request.delivery_info["routing_key"])
"""

SOFT = """
app.conf.worker_soft_shutdown_timeout = 60
"""


@pytest.fixture
def secure(request, room):
    """Yield the URL of a broker with TLS, and the options for it; ``cert.pem`` is in the room."""
    if request.param == "rabbitmq":
        parts = urlsplit(request.getfixturevalue("rabbitmq_url"))
        with tls_before(parts.port or 5672, room) as (port, authority):
            url = f"amqps://{parts.username}:{parts.password}@127.0.0.1:{port}{parts.path}"
            yield url, {"ca_certs": str(authority.relative_to(room)), "cert_reqs": 2}
        return
    with redis_over_tls(room) as (port, authority):
        url, path = f"rediss://localhost:{port}/0", authority.relative_to(room)
        if request.param == "redis":
            yield url, {"ssl_ca_certs": str(path), "ssl_cert_reqs": 2}
        else:
            yield f"{url}?ssl_cert_reqs=required&ssl_ca_certs={path}", False


@pytest.mark.parametrize("secure", [*BROKERS, "redis-url"], indirect=True)
def test_tls_files_are_relative_to_the_application(start_branch, room, secure):
    project = room / "project"
    project.mkdir()
    for each in room.glob("*.pem"):
        (project / each.name).write_bytes(each.read_bytes())
    (url, tls), name = secure, f"w{room.stat().st_ino}"
    (project / "secure.py").write_text(SECURE.format(url=url, tls=tls, queue=name))
    for each in room.glob("cert.pem"):  # the servers have read it, and the branch must not find it
        each.unlink()
    branch = start_branch()
    branch.put("/secure/", celery_app="secure", workdir=str(project))
    branch.put(f"/secure/instances/{name}/")
    branch.running("secure", name)
    queued = branch.ask("GET", f"/secure/queue/dq.{name}/{branch.url}/ping/").member("uuid")
    assert branch.member(f"/secure/query/{queued}/wait/?timeout=30", "state") == "SUCCESS"


@pytest.mark.parametrize("broker", BROKERS)
def test_a_retry_goes_only_to_the_queues_where_the_task_failed(open_post, broker):
    post = open_post(broker, code=TOPIC)
    news = {"exchange": post.queue, "routing_key": "push.sale", "exchange_type": "topic"}
    post.app.conf.task_create_missing_queues = False
    post.app.conf.task_default_exchange_type = "topic"
    post.app.conf.task_default_routing_key = "push.#"
    uuid = post.send("push", **news)
    eventually(lambda: len(post.runs("failed")) == 2 and post.tasks("state=FAILURE"), 30)
    post.send("stamp", "kept", exchange="", routing_key=post.queue, queue=post.queue)
    eventually(lambda: post.runs("stamp"), 30)
    (post.place / "mended").touch()
    post.cyme(f"retry {uuid}")
    eventually(lambda: len(post.runs("push")) >= 3, 30)
    with post.stopped():  # so that it has begun all that it would
        assert post.runs("push") == ["push.sale"] * 3
        queues = post.branch.get("/post/queues/?details=true")
        assert not any(each["depth"] for each in queues)


@pytest.mark.redis
def test_a_task_may_finish_during_the_soft_shutdown(start_branch, room, redis_url):
    post = PostOffice(start_branch("--kill-timeout", "0"), room, redis_url, redis_url, code=SOFT)
    post.send("sort", "late")
    eventually(lambda: post.runs("sort"), 30)
    post.branch.post("/instances/w1/stop/?stop_timeout=0")
    log = post.branch.workers_directory / "w1" / "worker.log"
    eventually(lambda: "Soft Shutdown" in log.read_text(), 30)
    (room / "late").touch()
    eventually(lambda: post.runs("sorted"), 30)
    assert "after its soft shutdown of 60 s" in post.branch.instance("post", "w1")["reason"]
    post.app.close()
