"""``cyme mute``, and the routes and the client below it."""

import json

import pytest

from cyme.cli.exits import Exit


@pytest.fixture(autouse=True)
def others_have_no_mutes(branch):
    branch.members.answer = lambda _branch, call, _given: () if "mutes" in call else None


def test_a_muted_finding_stays_listed_and_fails_nothing_until_it_is_unmuted(cli, branch, url):
    branch.client.put("/shop/")
    branch.client.put("/shop/queues/orders/")
    branch.queue_monitor.depths["orders"] = 5
    cli("status", code=Exit.FAILED)
    assert cli("mute").lines[1].split()[:3] == ["no-consumer", "orders", "shop"]
    assert "No finding or alert has this name" in cli("mute no-consumer order").err
    cli("status", code=Exit.FAILED)

    ran = cli("mute no-consumer orders -a shop --for 2h --note upgrade")
    assert (ran.out, ran.err) == ("no-consumer of orders in the app shop is muted for 2h.\n", "")
    assert "All is well, apart from what is muted." in cli("status").out
    for command in ("status", "why", "why orders"):
        muted, by = (line for line in cli(command).lines if "Muted: " in line or ", by " in line)
        assert ("orders" in muted, by.endswith(": upgrade")) == (True, True)
    found = json.loads(cli("why -o json").out)
    assert (found["findings"], found["muted"][0]["subjects"]) == ([], ["orders"])
    assert [line.split()[1] for line in cli("get mutes").lines] == ["SUBJECT", "order", "orders"]

    cli("unmute no-consumer orders")
    cli("status", code=Exit.FAILED)
    cli("unmute no-consumer orders", code=Exit.NOT_FOUND)
    assert "order is no longer muted" in cli("unmute no-consumer").err


def test_a_misspelled_cause_and_too_long_a_time_are_refused(cli, url):
    assert "Did you mean no-consumer" in cli("mute no-consumers", code=Exit.USAGE).err
    assert "next 30d" in cli("mute no-consumer --for 31d", code=Exit.USAGE).err


def test_unmute_leaves_the_mutes_of_other_causes(cli, url):
    cli("mute no-consumer")
    cli("mute queue-paused")
    cli("unmute no-consumer")
    assert [line.split()[0] for line in cli("get mutes").lines] == ["CAUSE", "queue-paused"]
