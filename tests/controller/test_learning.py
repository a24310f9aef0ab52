"""A branch asks for an instance's application only if that differs from the one of its app."""

from contextlib import closing

from cyme.models.application import Application
from tests.controller.town import Town, put
from tests.doubles import recorder

SHOP, MAIL = Application(broker_url="redis://shop/"), Application(broker_url="redis://mail/")


def test_only_an_instance_with_its_own_code_costs_an_idle_branch_time(monkeypatch):
    with closing(Town(2)) as town:
        owner, other = town["b1"], town["b2"]
        owner.code.there.update(shop=SHOP, mail=MAIL)
        owner.admin.apps.put("shop", {"celery_app": "shop"})
        put(town, name="plain", branch="b1")
        put(town, name="own", branch="b1", celery_app="mail")
        for source in owner.known.wanted_here():
            owner.known.load(source)
        town.gossip()
        is_due = recorder(other.known.is_due, wraps=other.known.is_due)
        monkeypatch.setattr(other.known, "is_due", is_due)

        other.service.applications.learn()

        find = other.service.find
        app, plain, own = find.app("shop"), find.instance("plain"), find.instance("own")
        assert [other.find_application(each, app) for each in (plain, own)] == [SHOP, MAIL]
        assert [each.args[0] for each in is_due.call_args_list] == [None, own]


def test_a_branch_that_stops_passes_its_applications_on():
    with closing(Town(2)) as town:
        owner, other = town["b1"], town["b2"]
        owner.code.there.update(shop=SHOP)
        owner.admin.apps.put("shop", {"celery_app": "shop"})
        put(town, branch="b1")
        for source in owner.known.wanted_here():
            owner.known.load(source)
        town.gossip()
        app = other.service.find.app("shop")
        assert other.find_application(None, app) is None

        owner.service.applications.pass_on()

        assert other.find_application(None, app) == SHOP
