"""The command offers no number that the API refuses."""

import click
import pytest

from cyme.cli.exits import Exit
from cyme.cli.root import root
from tests.client.cluster import ADMIN_TOKEN


def largest(command, name):
    parameters = root.get_command(click.Context(root), command).params
    return next(each.type.max for each in parameters if each.name == name)


@pytest.mark.usefixtures("url")
@pytest.mark.parametrize(
    "words",
    [
        "events --limit",
        "get audit --limit",
        "get releases --limit",
        "get tasks --limit",
        "get workflows --limit",
        "logs w1 --tail",
        "peek shop orders --limit",
        "queue shop orders http://127.0.0.1:1/ --priority",
        "queue shop orders http://127.0.0.1:1/ --retries",
        "rank --limit",
        "scale shop --max",
        "send shop shop.pay --queue orders --priority",
    ],
)
def test_the_api_takes_the_largest_number_of_an_option(branch, cli, monkeypatch, words):
    monkeypatch.setenv("CYME_TOKEN", ADMIN_TOKEN)
    for path in ("/shop/", "/shop/queues/orders/", "/shop/instances/w1/"):
        branch.client.simulate_put(path)
    command, *_, flag = words.split()
    cli(f"{words} {largest(command, flag.removeprefix('--'))}")


@pytest.mark.usefixtures("still_branch")
@pytest.mark.parametrize("words", ["events", "get events"])
def test_too_many_events_are_refused_with_the_option_and_its_bound(cli, words):
    cli(f"{words} --limit 1000")
    error = cli(f"{words} --limit 1001", code=Exit.USAGE).err
    assert ("--limit" in error, "1000" in error) == (True, True)
