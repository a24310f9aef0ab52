"""One watch serves two services on a broker."""

import signal

import pytest

from tests.inside.attached.workers import attached_worker
from tests.system.interfaces.test_attached_rules import PAYING, Watch
from tests.waiting import eventually

pytestmark = pytest.mark.timeout(300)


def test_two_services_stay_apart_through_a_restart_of_the_watch(
    start_branch, room, empty_broker_url
):
    watch = Watch(start_branch, empty_broker_url, "one")

    def groups():
        return {(each["app"], each["name"], len(each["workers"])) for each in watch.rows("groups")}

    def failed(app):
        return [each["uuid"] for each in watch.rows("tasks", "-a", app, "--state", "FAILURE")]

    def worker(app):
        return attached_worker(empty_broker_url, room, code=PAYING, CYME_APP=app, CYME_GROUP="pay")

    with worker("shop") as shop, worker("billing") as billing:
        ids = {"shop": shop.send("pay"), "billing": billing.send("pay")}
        eventually(lambda: groups() == {("shop", "pay", 1), ("billing", "pay", 1)}, 60)
        eventually(lambda: all(failed(app) == [uuid] for app, uuid in ids.items()), 60)
        assert failed("watched") == []

        billing.process.send_signal(signal.SIGTERM)
        billing.process.wait(60)
        watch.branch.stop()
        watch.branch.start()
        eventually(lambda: groups() == {("shop", "pay", 1), ("billing", "pay", 0)}, 60)
        (room / "mended").touch()
        watch.cyme("retry", "-a", "shop", "--since", "1d", "--yes")
        shop.await_line("has paid")
        assert failed("billing") == [ids["billing"]]
        assert (
            "1 failed task" in watch.cyme("retry", "-a", "billing", "--since=1d", "--dry-run").err
        )
