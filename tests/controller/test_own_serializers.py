"""An application that accepts only its own serializer writes and reads Cyme's messages."""

import pytest
from gevent.event import Event

from cyme.brokers.connection.serializers import Serialized
from cyme.controller import own_serializers
from cyme.errors import (
    AWAIT_LOAD,
    BrokerUnavailable,
    NotFound,
    NotSupported,
    WorkerStartFailed,
    still_loading,
)
from cyme.models.application import Application
from cyme.models.records import Broker, BrokerOptions
from cyme.values import replace
from tests.controller.house import House
from tests.doubles import recorder

OPTIONS = BrokerOptions(serializer="sealed", accepts=("sealed",))
SHOP = Broker("redis://cache/2", OPTIONS)
REPLY = Serialized(b"pong", "application/x-sealed", "binary")


def load(house, name, broker, **more):
    house.code.there[name] = Application(
        broker_url=broker.url, broker_options=broker.options, **more
    )
    house.admin.apps.put(name, {"celery_app": name})
    house.admin.applications.get(name)


@pytest.fixture
def house():
    """Its interpreters answer with their name, their application and what they were given."""
    house = House(watched_app="shop")
    house.interpreter = recorder(
        house.tasks.serialize_by_application,
        side_effect=lambda code, it, **_: (code.app, code.source.celery_app, it),
    )
    house.tasks.serialize_by_application = house.tasks.decode_by_application = house.interpreter
    house.declare(app="a-plain-app")
    load(house, "shop", SHOP)
    yield house
    house.stop()


@pytest.fixture
def serializers(house):
    return house.service.own_serializers


def test_a_stock_serializer_needs_no_application(serializers):
    assert serializers.serialize([1], Broker(SHOP.url)).body == b"[1]"


def test_the_application_of_the_broker_serializes_or_else_one_with_its_options(house, serializers):
    load(house, "blog", replace(SHOP, url="redis://cache/1"))
    load(house, "mail", replace(SHOP, url="redis://cache/3"))
    assert serializers.serialize([1], SHOP) == ("shop", "shop", "[1]")
    assert serializers.serialize([1], replace(SHOP, url="redis://old/0")) == ("blog", "blog", "[1]")
    with pytest.raises(NotSupported, match="accepts only other"):
        serializers.serialize([1], Broker(SHOP.url, BrokerOptions(accepts=("other",))))


def test_an_instance_with_its_own_application_has_its_own_interpreter(house, serializers):
    broker = replace(SHOP, url="redis://cache/5")
    house.code.there["own"] = Application(broker_url=broker.url, broker_options=OPTIONS)
    house.known.load_for(house.put(celery_app="own").spec)
    assert serializers.serialize([1], broker) == ("shop/w1", "own", "[1]")


def test_changed_files_get_a_new_interpreter(house, serializers):
    for changed_at in (1, 1, 2):
        load(house, "shop", SHOP, files=(("shop.py", changed_at),))
        serializers.serialize([], SHOP)
    first, same, changed = (each.args[0] for each in house.interpreter.mock_calls)
    assert first == same != changed


def test_an_app_without_an_application_serializes_nothing(house):
    with pytest.raises(NotFound, match="has no application"):
        house.admin.own_serializers.serialize_here(house.records.app("a-plain-app"), None, "[]")


@pytest.mark.parametrize(
    ("failure", "error", "words"),
    [
        (NotSupported("It has no serializer."), NotSupported, "no serializer"),
        (WorkerStartFailed("No key."), BrokerUnavailable, "only its own serializer. No key"),
        (still_loading("It imports"), BrokerUnavailable, "has to serialize the message"),
    ],
)
def test_a_failure_to_serialize_has_its_reason(house, serializers, failure, error, words):
    house.interpreter.side_effect = failure
    with pytest.raises(error, match=words):
        serializers.serialize([], SHOP)


def test_a_caller_does_not_wait_for_a_slow_application(house, serializers, monkeypatch):
    monkeypatch.setattr(own_serializers, "CALLER_WAIT_S", 0.0)
    house.interpreter.side_effect = lambda *_, **__: Event().wait()
    for call in (lambda: serializers.serialize([], SHOP), lambda: serializers.decoder_of(SHOP)):
        with pytest.raises(BrokerUnavailable) as raised:
            call()
        assert raised.value.suggests(AWAIT_LOAD)


def test_the_watched_application_reads_the_replies_of_its_workers(house, serializers):
    decode = serializers.decoder_of(SHOP)
    assert decode(REPLY) == ("shop", "shop", REPLY)
    house.interpreter.side_effect = WorkerStartFailed("The seal is broken.")
    with pytest.raises(ValueError, match="seal is broken"):
        decode(REPLY)


def test_the_branch_reads_all_other_replies_itself(house, serializers):
    assert serializers.decoder_of(replace(SHOP, url="redis://cache/1")) is None
    load(house, "shop", Broker(SHOP.url))
    assert serializers.decoder_of(Broker(SHOP.url)) is None
    house.admin.apps.delete("shop")
    assert serializers.decoder_of(SHOP) is None
