import pytest

from cyme.models.application import Application
from cyme.models.records import WorkerSpec
from cyme.models.restart_order import restart_strategy
from cyme.values import replace

PLAIN = Application()
HOOKED = Application(lifecycle_hooks=("shop.serve (worker_ready)",))


@pytest.mark.parametrize(
    ("given", "application", "order", "is_exclusive", "reason"),
    [
        ({}, None, "start-first", False, "no handlers"),
        ({"celery_app": "shop"}, PLAIN, "start-first", False, "no handlers"),
        ({"celery_app": "shop"}, None, "start-first", False, "not loaded yet"),
        ({}, HOOKED, "stop-first", True, "through shop.serve (worker_ready)"),
        ({"max_concurrency": 1}, PLAIN, "stop-first", True, "max_concurrency=1"),
        ({}, Application(concurrency=1), "stop-first", True, "application's concurrency of 1"),
        ({}, Application(concurrency=1, autoscale=(4, 1)), "start-first", False, "no handlers"),
        ({"max_concurrency": 4}, Application(concurrency=1), "start-first", False, "no handlers"),
        ({"min_concurrency": 4}, Application(concurrency=1), "start-first", False, "no handlers"),
        ({"max_concurrency": 1}, HOOKED, "stop-first", True, "shop.serve"),
        ({"restart_order": "stop-first"}, PLAIN, "stop-first", True, "restart_order"),
        ({"restart_order": "start-first"}, HOOKED, "start-first", False, "restart_order"),
        ({"restart_order": "start-first", "max_concurrency": 1}, None, "start-first", False, "set"),
        ({"restart_order": "of-a-later-release"}, PLAIN, "stop-first", True, "restart_order"),
    ],
)
def test_the_parameter_counts_before_the_application(
    given, application, order, is_exclusive, reason
):
    strategy = restart_strategy(WorkerSpec(**given), application)
    assert (strategy.order, strategy.is_exclusive) == (order, is_exclusive)
    assert reason in strategy.reason


def test_a_reason_names_only_the_first_hooks():
    strategy = restart_strategy(WorkerSpec(), Application(lifecycle_hooks=tuple("abcde")))
    assert strategy.reason.endswith("through a, b, c and 2 more")


def test_workers_overlap_unless_one_of_the_hooks_may_own_something():
    harmless = Application(lifecycle_hooks=("a",), harmless_hooks=("a",))
    assert restart_strategy(WorkerSpec(), harmless).order == "start-first"
    mixed = restart_strategy(WorkerSpec(), replace(harmless, lifecycle_hooks=("a", "b")))
    assert (mixed.order, mixed.reason.endswith("through b")) == ("stop-first", True)
