"""An app's description names its workers whose Celery is newer than the tested ones."""

import json

from cyme.brokers.answers import announcement
from cyme.models.application import Application
from cyme.worker_protocol.additions import ANNOUNCEMENT_KEY
from tests.controller.house import BROKER
from tests.controller.town import put
from tests.support.events import events_in


def subjects(house):
    doubts = house.service.celery_versions.doubts("shop", timeout_s=5.0)
    return [each.partition(",")[0] for each in doubts]


def beat(fleet, node, program, version):
    event = {"type": "worker-heartbeat", "hostname": node, "sw_ident": program, "sw_ver": version}
    for each in events_in(json.dumps(event), "application/json", fleet.clock.wall()):
        fleet.listeners.deliver(BROKER, each)


def test_a_plain_worker_has_its_version_in_its_heartbeats_until_it_leaves(watched):
    beat(watched, "new@pod", "py-celery", "9.1.0")
    beat(watched, "old@pod", "py-celery", "5.3.6")
    beat(watched, "rust@pod", "rusty-celery", "9.2.0")
    assert subjects(watched) == ["new@pod runs with Celery 9.1.0"]
    watched.leaves("new@pod")
    assert subjects(watched) == []


def test_an_attached_worker_needs_no_heartbeats(watched):
    announced = {"app": "shop", "release": "", "additions": [], "celery": "9.1.0"}
    watched.answers(announcement=announcement({ANNOUNCEMENT_KEY: announced}))
    watched.listed()
    assert subjects(watched) == ["celery@pod runs with Celery 9.1.0"]


def test_a_worker_of_another_app_is_left_out(unwatched):
    beat(unwatched, "new@pod", "py-celery", "9.1.0")
    assert subjects(unwatched) == []


def test_a_supervised_worker_has_the_version_of_its_interpreter(three):
    three["b1"].admin.apps.put("shop", {"celery_app": "shop", "workdir": "/srv/shop"})
    put(three)
    three.gossip()
    three["b2"].code.there["shop"] = Application(celery="9.1.0")
    for house in (three["b2"], three["b1"]):
        house.admin.applications.get("shop")
        assert subjects(house) == ["w1 runs with Celery 9.1.0"]
