"""Celery's own limits of a task, which each worker reports and changes."""

import pytest

from cyme.errors import Conflict, Forbidden, InvalidRequest
from cyme.models.running_workers import Presence
from cyme.watching.limits.per_worker import limits_in
from tests.watching.shop import made_shop, stranger  # noqa: F401 - the fixture "shop"


def listed(shop, **answers):
    for name in answers:
        shop.put(name, queues=("orders",))
    shop.controls.answers["registered"] = {f"{name}@b1": it for name, it in answers.items()}
    return shop.viewer.task_limits.list("shop")


def test_only_the_limits_that_differ_between_workers_are_marked(shop):
    [pay] = listed(
        shop, w1=["pay [rate_limit=1/m time_limit=9]"], w2=["pay [rate_limit=2/m time_limit=9]"]
    )
    assert (pay.differing, pay.workers) == (("rate_limit",), 2)


def test_the_error_of_a_worker_is_no_list_of_tasks(shop):
    [pay] = listed(shop, w1=["pay"], w2={"error": "no such command"})
    assert (pay.name, pay.lacking) == ("pay", 0)


def test_other_attributes_of_a_task_are_no_limits():
    assert limits_in("pay [exchange=x rate_limit=1/m]") == ("pay", {"rate_limit": "1/m"})


def test_a_change_in_an_app_without_workers_is_refused(shop):
    shop.declare(app="blog")
    with pytest.raises(Conflict, match="has no worker"):
        shop.operator.task_limits.change("blog", "post", {"rate_limit": "1/m"})


def test_another_branch_cannot_change_a_limit_for_a_viewer(shop):
    with pytest.raises(Forbidden, match="change limits of tasks"):
        shop.viewer.task_limits.limit_task_here("shop", {"rate_limit": {}})


def test_a_command_that_changes_no_limit_is_not_passed_on(shop):
    with pytest.raises(InvalidRequest, match="changes no limit"):
        shop.operator.task_limits.limit_task_here("shop", {"shutdown": {}})
    assert shop.controls.calls_of("shutdown") == []


def test_only_the_answering_watched_workers_of_the_app_are_asked(shop):
    known = [
        stranger("own@h", app="shop"),
        stranger("other@h", app="blog"),
        stranger("gone@h", app="shop", state=Presence.GONE),
    ]
    shop.service.running_workers.is_watched_app = lambda _app: True
    shop.service.running_workers.unsupervised_on = lambda _broker: known
    listed(shop)
    [(_, *nodes, _)] = shop.controls.calls_of("registered")
    assert nodes == ["own@h", "w1@b1"]
