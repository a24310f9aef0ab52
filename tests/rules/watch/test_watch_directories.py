"""A watch goes on in the directory of the same workers, and in no other."""

import json

import pytest

from cyme.store.watch_directories import (
    DefaultDirectory,
    WatchDirectory,
    WatchIdentity,
    fitting,
    flower_name,
    free_name,
    watch_name,
    workers_of,
)
from cyme.values import replace

KEY = "redis://localhost:6379/0"
URL = WatchIdentity(broker=KEY)
SHOP = replace(URL, application="shop", workdir="/41", tasks=("pay",), is_by_url=False)
MOVED = replace(SHOP, workdir="/42", tasks=("mail", "pay"))


def chosen(wanted, **identities):
    """Return the names that fit. The last directory had the latest start."""
    directories = (WatchDirectory(*it, at) for at, it in enumerate(identities.items()))
    return [each.name for each in fitting(directories, wanted, "own")]


def test_the_names_are_those_of_0_7():
    options = {"key_prefix": "p:", "event_exchange": "ev", "control_exchange": None}
    assert watch_name(KEY, None) == watch_name(KEY, "watched") == "watch-efb43d30"
    assert watch_name(KEY, "shop", options=options) == "watch-fa93df72"
    assert watch_name(None, None, application="shop", workdir="/41") == "watch-624db5ad"
    assert flower_name(KEY, "", "5555") == "flower-7420dd66"


@pytest.mark.parametrize(
    ("earlier", "wanted"),
    [
        (URL, SHOP),
        (SHOP, URL),
        (SHOP, MOVED),
        (SHOP, replace(MOVED, application="shop.celery:app")),
        (
            replace(SHOP, application="/41/shop worker"),
            replace(MOVED, application="/42/shop worker"),
        ),
        (SHOP, replace(SHOP, tasks=("renamed",))),
        (SHOP, replace(URL, broker="redis://127.0.0.1:6379/0")),
        (replace(SHOP, broker="pyamqp://mq:5672//"), replace(URL, broker="amqp://mq:5672//")),
    ],
)
def test_another_way_to_the_same_workers_keeps_the_history(earlier, wanted):
    assert chosen(wanted, earlier=earlier) == ["earlier"]


@pytest.mark.parametrize(
    "change",
    [
        {"app": "shop"},
        {"key_prefix": "p:"},
        {"control_exchange": "shop"},
        {"event_exchange": "shopev"},
        {"port": "5556"},
        {"broker": "redis://localhost:6379/1"},
        {"application": "post"},
        {"tasks": ("other",)},
    ],
)
def test_other_workers_have_their_own_history(change):
    assert chosen(replace(MOVED, **change), earlier=SHOP) == []


def test_an_application_keeps_its_own_directory_on_a_new_broker():
    elsewhere = replace(SHOP, broker="redis://cache:6379/0")
    assert chosen(elsewhere, own=SHOP) == ["own"]
    assert chosen(elsewhere, there=replace(URL, broker=elsewhere.broker), own=SHOP)[0] == "there"
    assert chosen(replace(SHOP, key_prefix="p:"), own=SHOP) == []


def test_the_latest_release_goes_on_and_watches_side_by_side_keep_their_directories():
    assert chosen(SHOP, own=SHOP, later=MOVED, by_url=URL) == ["later", "own", "by_url"]
    assert chosen(URL, own=URL, by_code=SHOP) == ["own", "by_code"]


def test_a_new_directory_has_a_name_that_is_free():
    assert free_name("watch-1", URL, {"watch-2"}) == "watch-1"
    second = free_name("watch-1", URL, {"watch-1"})
    third = free_name("watch-1", URL, {"watch-1", second})
    assert len({"watch-1", second, third}) == 3
    assert third.startswith("watch-")


def test_the_default_directory_travels_in_variables():
    default = DefaultDirectory(path="/state/flower-1", port="5555")
    variables = default.as_variables()
    assert variables["CYME_INSTANCE_DIR"] == default.path
    assert DefaultDirectory(**json.loads(variables["CYME_DEFAULT_DIRECTORY"])) == default


def test_the_workers_of_a_store_are_those_of_one_broker_and_key_prefix():
    assert workers_of(replace(SHOP, broker="redis://127.0.0.1:6379/0")) == KEY
    assert workers_of(replace(URL, key_prefix="p:")) == f"{KEY} p:"
