"""The same stories on every kind of relayed broker, with a worker on each of two branches."""

import json
import sys
from contextlib import ExitStack

import psycopg
import pytest

from tests import own_servers, servers
from tests.system.brokers.shop import shop_with
from tests.system.brokers.sqs_front import front_of
from tests.system.clusters import know_each_other
from tests.system.environments import environment
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

LOWEST_KOMBU = "5.2.4"

KINDS = (
    pytest.param("sqs", marks=pytest.mark.soak),
    pytest.param("mariadb", marks=(pytest.mark.soak, pytest.mark.mysql)),
    pytest.param("sqlalchemy-lowest", marks=pytest.mark.soak),
    pytest.param("redis-with-provider", marks=(pytest.mark.soak, pytest.mark.redis)),
    pytest.param("mongodb", marks=pytest.mark.soak),
    pytest.param("pgmq", marks=(pytest.mark.soak, pytest.mark.postgres)),
)


def python_with_pgmq():
    """Return an interpreter with a driver that the branch lacks."""
    return environment("pgmq", sys.executable, ("celery", "kombu[pgmq]", "psycopg[binary]"))


def interpreter_of(kind):
    """Return the application's interpreter; None for the branch's own."""
    if kind == "sqlalchemy-lowest":
        packages = ("celery==5.2.*", f"kombu=={LOWEST_KOMBU}", "sqlalchemy<2", "setuptools<80")
        return environment("sql", sys.executable, packages)
    return python_with_pgmq() if kind == "pgmq" else None


def broker_of(kind, stack, directory):
    """Start a broker, and return the settings and the variables that lead to it."""
    if kind == "sqs":
        _, moto_port = stack.enter_context(own_servers.moto_server())
        port = stack.enter_context(front_of(moto_port)).port
        options = {"is_secure": False, "wait_time_seconds": 1, "queue_name_prefix": "shop-"}
        url = f"sqs://127.0.0.1:{port}"
        settings = f"broker_url={url!r}, broker_transport_options={options}"
        return settings, own_servers.aws_variables(port)
    if kind == "mariadb":
        url = stack.enter_context(servers.mysql_database())
        return f"broker_url={url.replace('mysql:', 'sqla+mysql+pymysql:', 1)!r}", {}
    if kind.startswith("sqlalchemy"):
        return f"broker_url='sqla+sqlite:///{directory}/broker.db'", {}
    if kind == "mongodb":
        return f"broker_url={stack.enter_context(own_servers.mongodb_server(directory))!r}", {}
    if kind == "pgmq":
        url = stack.enter_context(servers.postgres_database())
        (script,) = python_with_pgmq().parents[1].glob("lib/*/site-packages/pgmq/sql/pgmq.sql")
        with psycopg.connect(url, autocommit=True) as database:
            database.execute(script.read_text())
        options = {"init_extension": False, "wait_time_seconds": 1}
        url = url.replace("postgresql:", "pgmq:")
        return f"broker_url={url!r}, broker_transport_options={options}", {}
    url = stack.enter_context(servers.redis_database())
    if kind == "redis-with-provider":
        url += "?credential_provider=redis.UsernamePasswordCredentialProvider"
    return f"broker_url={url!r}", {}


@pytest.fixture(scope="module", params=KINDS)
def shop(request, tmp_path_factory):
    with ExitStack() as stack:
        broker = broker_of(request.param, stack, tmp_path_factory.mktemp("broker"))
        made = stack.enter_context(shop_with(*broker))
        made.kind = request.param
        made.interpreter = interpreter_of(made.kind)
        assert "through the application" in made.create()
        made.start("w1", 0)
        made.start("w2", 1, pool="threads")
        yield made


def test_a_failed_task_of_each_branch_is_listed_and_runs_again(shop):
    uuids = [shop.cyme(f"send shop weigh parcel-{each} --queue dq.{each}") for each in ("w1", "w2")]
    for uuid in uuids:
        shop.reaches(uuid, "FAILURE")
    assert "FileNotFoundError" in shop.cyme("get failures")
    shop.ledger.with_suffix(".mended").touch()
    for uuid in uuids:
        shop.cyme(f"retry {uuid}")
        shop.reaches(uuid, "SUCCESS")
    assert (shop.runs()["parcel-w1"], shop.runs()["parcel-w2"]) == (1, 1)


def test_a_queue_is_measured_explained_purged_and_consumed(shop):
    parked, kept, later = "parked", "kept-parked", "later-parked"
    shop.cyme(f"create queue {parked} -a shop")
    shop.python(f"[mail.apply_async(['purged'], queue={parked!r}) for _ in range(3)]")
    eventually(lambda: shop.depth(parked) == 3, 60)
    eventually(lambda: f"consumes from {parked}" in shop.cyme(f"why {parked} -a shop", None), 60)
    assert "3" in shop.cyme(f"purge {parked} -a shop --yes").split()
    cancelled = shop.cyme(f"send shop mail cancelled-{parked} --queue {parked}")
    shop.cyme(f"send shop mail {kept} --queue {parked}")
    shop.cyme(f"cancel {cancelled}", None)
    for name in ("w1", "w2"):
        shop.branch.put(f"/shop/instances/{name}/", queues=["celery", parked])
    shop.ran(kept)
    shop.reaches(cancelled, "REVOKED")
    assert shop.runs().keys().isdisjoint({"purged", f"cancelled-{parked}"})
    eventually(lambda: shop.depth(parked) == 0, 60)
    shop.cyme(f"pause {parked} -a shop")
    shop.python(f"[mail.apply_async([{later!r}], queue={parked!r}) for _ in range(2)]")
    eventually(lambda: (shop.depth(parked) or 0) + shop.runs()[later] == 2, 60)


def test_a_queued_url_is_requested_and_has_its_result(shop, target):
    assert "GET was here" in shop.cyme(f"queue shop celery {target.url}/ -X GET --wait")
    assert len(target.seen) == 1


def test_one_branch_sends_each_run_of_a_schedule(shop):
    shop.cyme("""create schedule tick -a shop task=mail 'args=["tick"]' every=2s""")
    eventually(lambda: shop.runs()["tick"] >= 4, 90)
    shop.cyme("delete schedule tick -a shop")

    def listed():
        tasks = json.loads(shop.cyme("get tasks --state SUCCESS -o json"))["items"]
        return {each["uuid"] for each in tasks if each["uuid"][14] != "4"}  # not a random id

    eventually(lambda: len(listed()) >= shop.runs()["tick"], 30)


def test_a_running_task_is_terminated_and_the_pool_grows(shop):
    uuid = shop.cyme("send shop mail endless 600 --queue dq.w1")
    shop.reaches(uuid, "STARTED")
    shop.cyme(f"cancel {uuid} --terminate", None)
    shop.reaches(uuid, "REVOKED")
    pid = shop.branch.main_pid("shop", "w1")
    shop.branch.put("/shop/instances/w1/", min_concurrency=2, max_concurrency=2)
    eventually(lambda: len(shop.branch.instance("shop", "w1")["pids"]) == 3, 60)
    assert shop.branch.main_pid("shop", "w1") == pid


def test_a_release_that_fails_its_gate_goes_back(shop):
    broken = shop.release("broken", is_good=False)
    assert "AssertionError" in shop.cyme(f"deploy shop workdir={broken} --gate selftest", 1)
    for name in ("w1", "w2"):
        shop.branch.running("shop", name, 120)
    assert shop.branch.member("/shop/", "workdir") == str(shop.code)


def test_a_limit_is_refused_only_where_it_cannot_work(shop):
    answer = shop.cyme("limit mail -a shop --at-once 1", None)
    assert ("Limits need RabbitMQ" in answer) is not shop.kind.startswith("redis")
    if "Limits need" not in answer:
        shop.python("[mail.delay('limited', 3) for _ in range(4)]")
        eventually(lambda: shop.branch.get("/shop/limits/mail/")["in_use"] == 1, 60)
        eventually(lambda: shop.runs()["limited"] == 4, 90)
        shop.cyme("delete limit mail -a shop")


@pytest.mark.soak
@pytest.mark.redis
def test_a_retry_reaches_two_apps_that_differ_only_in_their_key_prefix(redis_url):
    options = "dict(global_keyprefix=os.environ['PREFIX'])"
    settings = f"broker_url={redis_url!r}, broker_transport_options={options}"
    with shop_with(settings, {"PREFIX": "shop:"}) as shop:
        shop.create()
        env = {**shop.env, "PREFIX": "bar:"}
        shop.branch.put("/bar/", celery_app="shop", workdir=str(shop.code), env=env)
        shop.branch.put("/bar/instances/x1/")
        shop.start("w1")
        shop.branch.running("bar", "x1", 120)
        for app in ("shop", "bar"):
            shop.reaches(shop.cyme(f"send {app} weigh {app}"), "FAILURE")
        shop.ledger.with_suffix(".mended").touch()
        shop.cyme("retry --since 1h --yes")
        shop.ran("shop", 30)
        shop.ran("bar", 30)


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["sqlalchemy", pytest.param("redis", marks=pytest.mark.redis)])
def test_the_end_of_a_task_is_known_everywhere_after_a_restart_of_its_branch(kind, tmp_path):
    with ExitStack() as stack:
        shop = stack.enter_context(shop_with(*broker_of(kind, stack, tmp_path)))
        shop.create()
        shop.start("w0", 0)
        shop.start("w1", 1)
        for number, branch in enumerate(shop.branches):  # the event leader, and the other one
            uuid = shop.python(f"print(mail.apply_async(({number}, 8), queue='dq.w{number}').id)")
            shop.reaches(uuid, "STARTED")
            branch.stop()
            shop.ran(str(number))
            branch.start()
            know_each_other(shop.branches)
            shop.reaches(uuid, "SUCCESS", is_everywhere=True)
