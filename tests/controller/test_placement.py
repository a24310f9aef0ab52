"""Where new instances go, by what the branches tell of their machines."""

from collections import Counter

from cyme.errors import NotSupported
from tests.controller.town import put


def placed(town, count=4, **changes):
    """Create instances by asking b1, and count where they are."""
    for number in range(count):
        put(town, f"new{number}", branch=None, **changes)
    town.gossip()
    return Counter(town.owner(f"new{number}") for number in range(count))


def test_a_new_instance_goes_where_its_interpreter_is(three):
    for branch in ("b1", "b3"):
        three[branch].machine.missing = {"/srv/python"}
    assert placed(three, python="/srv/python") == {"b2": 4}


def test_a_branch_that_does_not_answer_gets_no_new_instance(three):
    three.cut.add("b2")
    three.slow.add("b3")
    assert placed(three) == {"b1": 4}


def test_a_branch_of_an_earlier_version_is_no_better_than_the_others(three, monkeypatch):
    for branch in ("b1", "b2"):
        three[branch].load_average = 30.0

    def refuse(**_):
        raise NotSupported("'resources_here' is no call that branch 'b3' performs.")

    monkeypatch.setattr(three["b3"].service.branches, "resources_here", refuse)
    assert placed(three, 6) == {"b1": 2, "b2": 2, "b3": 2}
