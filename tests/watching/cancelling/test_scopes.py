"""The cancel of an id that is no random UUID spares other apps that use the same id."""

from uuid import uuid4

import pytest

from cyme.models.open_tasks import Holdings
from cyme.models.running_workers import Presence, RunningWorker
from tests.watching.cancelling.test_cancelling import cancel, mails, town  # noqa: F401 - a fixture

# ruff: noqa: F811 - the tests take the imported fixture


@pytest.fixture(autouse=True)
def waiting(town):
    town["b2"].browser.tasks = [*mails("sync"), *mails("sync", name="post.mail")]


def covered(town, uuid="sync"):
    return [app for app in ("shop", "post") if town["b1"].cancelled.covers(uuid, app)]


def test_a_cancel_by_filter_covers_one_app_after_the_other(town):
    assert (cancel(town, apps=("shop",)).count, covered(town)) == (1, ["shop"])
    assert (cancel(town, apps=("post",)).count, covered(town)) == (1, ["shop", "post"])


@pytest.mark.parametrize(("app", "apps"), [("post", ["post"]), (None, ["shop", "post"])])
def test_a_cancel_by_id_covers_the_named_app(town, app, apps):
    town["b1"].operator.task_cancelling.cancel("sync", app=app)
    assert covered(town) == apps


def test_a_cancel_by_id_covers_the_app_that_has_the_task_also_when_it_is_repeated(town):
    town["b2"].browser.tasks = list(mails("sync"))
    for _ in range(2):
        town["b1"].operator.task_cancelling.cancel("sync")
        assert covered(town) == ["shop"]
        for house in town:
            house.clock.advance(9)


def test_a_random_id_needs_no_scope(town):
    uuid = str(uuid4())
    town["b2"].browser.tasks = list(mails(uuid))
    town["b1"].operator.task_cancelling.cancel(uuid, app="shop")
    assert list(town["b1"].cancelled.moments) == [uuid]


def test_a_worker_that_is_no_instance_makes_the_cancel_cover_all_apps(town):
    plain = RunningWorker(node="plain@box", state=Presence.RUNNING, queues=("orders",))
    town["b2"].service.running_workers.unsupervised_on = lambda *_, **__: [plain]
    town["b2"].surveys.held["plain@box"] = Holdings()
    cancel(town, apps=("shop",))
    assert covered(town) == ["shop", "post"]
