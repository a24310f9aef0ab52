"""Which polls take the routes that workers have named."""

from cyme.brokers.control import poll_routes
from cyme.brokers.control.poll_routes import PollRoutes

ANSWER = [{"name": "celery"}, {"route": "r"}]


def test_a_poll_is_a_broadcast_unless_all_its_workers_named_a_route_last_time():
    routes = PollRoutes("here")
    routes.learn({"a@here": ANSWER, "b@here": ANSWER, "old@here": ANSWER[:1], "c@there": ANSWER})
    assert routes.take(["a@here"]) == {"r"}
    assert not routes.take(["a@here"]), "it did not answer"
    assert not routes.take(["b@here", "old@here"])
    assert not routes.take(["c@there"])


def test_the_routes_of_former_workers_give_way(monkeypatch):
    monkeypatch.setattr(poll_routes, "ROUTES_MAX", 1)
    routes = PollRoutes("here")
    routes.learn({"a@here": ANSWER, "b@here": ANSWER})
    assert (routes.take(["a@here"]), routes.take(["b@here"])) == (set(), {"r"})
