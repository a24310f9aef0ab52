"""A list of workers has each failure once, under the app of the worker that had it."""

from tests.watching.workers.test_identity import BILLING, SHOP, fails, send, stated


def failed(fleet):
    workers = fleet.running_workers.unsupervised()
    return sorted((each.app, each.runs, each.failed) for each in workers)


def test_namesakes_have_their_own_failures(watched):
    for uuid, statement in enumerate((SHOP, SHOP, stated("a2"), BILLING)):
        fails(watched, str(uuid), stated=statement)
    assert failed(watched) == [("billing", True, 1), ("shop", True, 1), ("shop", True, 2)]


def test_only_a_namesake_of_the_same_app_inherits_failures(watched):
    for uuid, statement in enumerate((SHOP, stated("a2"), BILLING)):
        fails(watched, str(uuid), stated=statement)
    for statement in (SHOP, BILLING):
        send(watched, "worker-offline", stated=statement)
    assert failed(watched) == [("billing", False, 1), ("shop", True, 1)]
    earlier = {each.app: each.failed_earlier for each in watched.running_workers.unsupervised()}
    assert earlier == {"billing": 0, "shop": 1}
