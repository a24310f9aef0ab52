"""A hosted broker allows few connections, and its password changes."""

from contextlib import contextmanager
from urllib.parse import urlsplit
from uuid import uuid4

import pytest
import redis
from celery import Celery

from tests import servers
from tests.system.clusters import together
from tests.system.marks import RABBITMQ, REDIS
from tests.waiting import eventually

pytestmark = [pytest.mark.rare, pytest.mark.slow, pytest.mark.timeout(200)]

SHOP = """
import pathlib
from celery import Celery
app = Celery("shop", broker=pathlib.Path("vault").read_text())

@app.task(name="note")
def note(word, ballast=""):
    pathlib.Path(word).touch()
"""


def write_shop(directory, url):
    (directory / "shop.py").write_text(SHOP)
    (directory / "vault").write_text(url)


def send(url, *arguments, **options):
    with Celery(broker=url, set_as_current=False) as celery, celery.connection() as connection:
        celery.send_task("note", arguments, connection=connection, **options)


@pytest.mark.redis
def test_a_worker_and_its_branch_need_few_connections_and_little_traffic(
    start_branch, redis_url, tmp_path
):
    write_shop(tmp_path, redis_url)
    branch = start_branch("--broker", redis_url)
    branch.put("/shop/", celery_app="shop", workdir=str(tmp_path))
    branch.put("/shop/instances/w1/")
    branch.running("shop", "w1")
    with redis.Redis.from_url(redis_url) as client:
        send(redis_url, "later", "x" * 2_000_000, countdown=600)
        send(redis_url, "now")
        eventually((tmp_path / "now").exists, 30)
        before = client.info("stats")["total_net_output_bytes"]
        branch.get("/cluster/why/?subject=w1")
        assert client.info("stats")["total_net_output_bytes"] - before < 1_000_000
        eventually(lambda: len(client.client_list()) - 1 <= 6)


@contextmanager
def redis_user(url, name):
    with redis.Redis.from_url(url) as client:

        def set_password(password):
            rules = ("on", "resetpass", f">{password}", "~*", "&*", "+@all")
            client.execute_command("ACL", "SETUSER", name, *rules)
            client.client_kill_filter(user=name)

        try:
            yield set_password
        finally:
            client.acl_deluser(name)


@contextmanager
def rabbitmq_user(url, name):
    """RabbitMQ keeps the connections that were opened with an earlier password."""
    if not servers.rabbitmqctl("add_user", name, uuid4().hex):
        servers.unavailable("rabbitmq", "rabbitmqctl cannot add a user")
    try:
        servers.rabbitmqctl("set_permissions", "-p", urlsplit(url).path[1:], name, ".*", ".*", ".*")
        yield lambda password: servers.rabbitmqctl("change_password", name, password)
    finally:
        servers.rabbitmqctl("delete_user", name)


@pytest.mark.parametrize("kind", [REDIS, RABBITMQ])
def test_all_branches_follow_a_rotated_password(request, kind, tmp_path, target):
    url, name = request.getfixturevalue(f"{kind}_url"), f"cyme-test-{uuid4().hex[:8]}"
    parts, user = urlsplit(url), redis_user if kind == "redis" else rabbitmq_user

    def rotate(password):
        address = parts.netloc.rpartition("@")[2]
        (tmp_path / "vault").write_text(
            parts._replace(netloc=f"{name}:{password}@{address}").geturl()
        )
        set_password(password)

    def queues_a_url(branch):
        """The asked branch sends the task over a connection of its own."""
        return branch.post(f"/shop/queue/celery/{target.url}/").status == 202

    with user(url, name) as set_password, together(branch1=(), branch2=()) as (one, two):
        write_shop(tmp_path, "")
        rotate("first-secret")
        one.put("/shop/", celery_app="shop", workdir=str(tmp_path), preload=True)
        one.put("/shop/instances/w1/")
        owner, other = (one, two) if one.owner("shop", "w1") == one.name else (two, one)
        pid = owner.running("shop", "w1")["pids"][0]
        eventually(lambda: queues_a_url(other), 30)

        rotate("second-secret")
        eventually(lambda: owner.running("shop", "w1")["pids"][0] != pid, 90)
        send(url, "after")
        eventually((tmp_path / "after").exists, 30)
        assert "cold" not in owner.instance("shop", "w1")["reason"]
        eventually(lambda: queues_a_url(other), 30)
        assert not any("-secret" in each.log.read_text() for each in (one, two))
