"""A hosted broker allows few connections, and its password changes."""

import pytest
import redis
from celery import Celery

from tests.logins import user_of
from tests.system.clusters import together
from tests.system.marks import RABBITMQ, REDIS
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.timeout(200)]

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
@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_a_worker_and_its_branch_need_few_connections_and_little_traffic(
    start_branch, redis_url, tmp_path, pool
):
    write_shop(tmp_path, redis_url)
    branch = start_branch("--broker", redis_url)
    branch.put("/shop/", celery_app="shop", workdir=str(tmp_path))
    branch.put("/shop/instances/w1/", pool=pool)
    branch.running("shop", "w1")
    with redis.Redis.from_url(redis_url) as client:
        send(redis_url, "later", "x" * 2_000_000, countdown=600)
        send(redis_url, "now")
        eventually((tmp_path / "now").exists, 30)
        before = client.info("stats")["total_net_output_bytes"]
        branch.get("/cluster/why/?subject=w1")
        assert client.info("stats")["total_net_output_bytes"] - before < 1_000_000
        eventually(lambda: len(client.client_list()) - 1 <= (8 if pool == "gevent" else 7))


@pytest.mark.parametrize("kind", [REDIS, RABBITMQ])
def test_all_branches_follow_a_rotated_password(request, kind, tmp_path, target):
    def queues_a_url(branch):
        """The asked branch sends the task over a connection of its own."""
        return branch.post(f"/shop/queue/celery/{target.url}/").status == 202

    url = request.getfixturevalue(f"{kind}_url")
    write_shop(tmp_path, "")
    with user_of(url, tmp_path / "vault") as user, together(branch1=(), branch2=()) as (one, two):
        one.put("/shop/", celery_app="shop", workdir=str(tmp_path), preload=True)
        one.put("/shop/instances/w1/")
        owner, other = (one, two) if one.owner("shop", "w1") == one.name else (two, one)
        pid = owner.running("shop", "w1")["pids"][0]
        eventually(lambda: queues_a_url(other), 30)

        # RabbitMQ keeps the connections that were opened with an earlier password.
        user.rotate("second-secret", disconnects=kind == "redis")
        eventually(lambda: owner.running("shop", "w1")["pids"][0] != pid, 90)
        send(url, "after")
        eventually((tmp_path / "after").exists, 30)
        assert "cold" not in owner.instance("shop", "w1")["reason"]
        eventually(lambda: queues_a_url(other), 30)
        assert not any("-secret" in each.log.read_text() for each in (one, two))
