"""A loaded application sends each task once, also after its password was rotated."""

import time
from math import inf

import kombu
import pytest
import redis
from sqlalchemy.exc import OperationalError

from cyme.brokers.connection.calls import is_login_refused
from cyme.errors import BrokerUnavailable
from cyme.inside.programs.sender.sending import last_line
from cyme.models.prepared_tasks import RunRequest
from cyme.models.tasks import TaskRequest
from tests.brokers.tasks.ground import unique
from tests.logins import user_of
from tests.system.marks import BROKERS
from tests.waiting import eventually

pytestmark = pytest.mark.slow

#: It notes each load, and each call of ``apply_async``.
SHOP = """
import os, pathlib
from celery import Celery, Task

def act(what):
    with open("acts", "a") as file: print(what, file=file)

class Noting(Task):
    def apply_async(self, *args, **options):
        act(options["task_id"])
        return super().apply_async(*args, **options)

url = pathlib.Path("vault").read_text()
app = Celery("shop", broker=os.getenv("BROKER", url), backend=os.getenv("BROKER") and url)
app.conf.task_default_queue = os.environ["QUEUE"]

@app.task(name="note", base=Noting)
def note(): pass

act("load")
"""


def send(shop, uuid):
    assert shop.send(TaskRequest(id=uuid, name="note"), timeout_s=60).id == uuid


def run(shop, uuid):
    request = RunRequest(task=TaskRequest(id=uuid, name="note"), headers="{}", entry="", options="")
    assert shop.send_run(request, timeout_s=60).id == uuid


def acts(directory):
    return (directory / "acts").read_text().split()


def waiting(url, queue):
    with kombu.Connection(url) as connection:
        messages = iter(lambda: connection.default_channel.basic_get(queue, no_ack=True), None)
        return [message.headers["id"] for message in messages]


@pytest.mark.long
@pytest.mark.parametrize("kind", BROKERS)
def test_a_task_and_a_run_are_sent_with_the_new_password(request, load, tmp_path, kind):
    url, queue = request.getfixturevalue(f"{kind}_url"), unique("q")
    with user_of(url, tmp_path / "vault") as user:
        shop = load(SHOP, QUEUE=queue)
        send(shop, "a")
        user.rotate("second-secret")
        send(shop, "b")
        user.rotate("third-secret")
        run(shop, "c")
        user.set_password("unknown", disconnects=False)
        run(shop, "d")  # over the open connection
        assert acts(tmp_path) == ["load", "a", "load", "b", "load", "c", "d"]
        assert waiting(url, queue) == ["a", "b", "c", "d"]


@pytest.mark.long
@pytest.mark.redis
def test_a_password_that_stays_wrong_is_reported(load, tmp_path, redis_url):
    with user_of(redis_url, tmp_path / "vault") as user:
        shop = load(SHOP, QUEUE=unique("q"))
        send(shop, "a")
        user.set_password("unknown")
        with pytest.raises(BrokerUnavailable, match="invalid username-password"):
            send(shop, "b")
        assert acts(tmp_path).count("load") == 2


@pytest.mark.long
@pytest.mark.redis
def test_the_result_backend_gets_the_new_password_too(load, tmp_path, redis_url):
    queue = unique("q")
    with user_of(redis_url, tmp_path / "vault") as user, redis.Redis.from_url(redis_url) as client:
        shop = load(SHOP, QUEUE=queue, BROKER=redis_url)
        send(shop, "a")
        user.rotate("second-secret")
        send(shop, "b")
        user.rotate("third-secret")
        client.set("celery-task-meta-b", '{"status": "SUCCESS", "result": 1}')
        assert shop.poll(["b"]).keys() == {"b"}
        assert acts(tmp_path) == ["load", "a", "load", "b", "load"]
        assert waiting(redis_url, queue) == ["a", "b"]


@pytest.mark.long
@pytest.mark.mysql
def test_a_database_as_the_broker_gets_the_new_password(load, tmp_path, mysql_url):
    def depth():
        request = {"action": "depths", "of": ["q"], "until": inf}
        return shop.at_broker(request, timeout_s=60)

    with user_of(mysql_url, tmp_path / "vault") as user:
        shop = load(SHOP, QUEUE="q")
        send(shop, "a")
        tried_at = int(time.monotonic())  # the login is tried once in each second of this clock
        user.rotate("second-secret")
        eventually(lambda: int(time.monotonic()) > tried_at)
        send(shop, "b")
        assert depth() == {"answer": {"q": 2}}
        user.rotate("third-secret")
        reply = depth()
        assert (reply["answer"], is_login_refused(reply["refused"])) == ({"q": 2}, True)
        user.set_password("unknown")
        failures = [depth()["unavailable"] for _ in range(3)]
        assert all(is_login_refused(each) and "\n" not in each for each in failures), failures
        assert acts(tmp_path) == ["load", "a", "load", "b", "load", "load"]


def test_an_error_of_a_database_is_reported_without_the_message():
    error = OperationalError("INSERT INTO kombu_message", {"payload": "hush"}, OSError("gone"))
    assert "hush" in str(error)
    assert last_line(error) == "sqlalchemy.exc.OperationalError: (builtins.OSError) gone"
