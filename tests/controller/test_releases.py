"""Releases across branches: who drives, what each branch checks, and what old branches mean."""

import gevent
import pytest

from cyme.errors import NotSupported
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.records import ReleaseState
from cyme.models.releases import CodePlace, RolloutOptions
from tests.controller.town import Town


@pytest.fixture
def town():
    """Three branches that have the code of shop, and a running worker of it on each."""
    town = Town(3)
    town["b1"].admin.apps.put("shop", {"celery_app": "shop", "workdir": "/srv/current"})
    for number, house in enumerate(town, start=1):
        town.gossip()
        house.code.there["shop"] = Application(tasks=("shop.selftest",))
        house.admin.instances.put("shop", f"w{number}", {}, branch=f"b{number}")
        house.supervisor.runs(f"w{number}", number)
    town.gossip()
    yield town
    town.close()


def driver(town, asked="b1"):
    return town[asked].service.release_driver.driver_of("shop")


def deploy(town, at="b1", gate=None, **changes):
    return town[at].admin.releases.deploy("shop", changes, RolloutOptions(gate=gate))


def driven(house, steps=8):
    for _ in range(steps):
        house.service.release_driver.drive("shop")
        gevent.idle()  # the checks run in greenlets
    return house.records.release("shop")


def test_callers_at_different_branches_get_different_numbers(town):
    assert [deploy(town, at, pool="threads").number for at in ("b1", "b2", "b3")] == [1, 2, 3]
    assert len({driver(town, each) for each in town.houses}) == 1


def test_the_next_branch_carries_a_release_on(town):
    deploy(town, pool="threads")
    dead = driver(town)
    assert driven(town[dead], 1).state is ReleaseState.FIRST
    town.gossip()
    town.cut.add(dead)
    living = [name for name in town.houses if name != dead]
    (successor,) = {driver(town, each) for each in living}
    assert driven(town[successor]).state is ReleaseState.RUNNING, "a silent branch is waited for"
    town[successor].members.change(dead, state=BranchState.FAILED)
    done = driven(town[successor])
    assert done.state is ReleaseState.DONE
    assert f"the branches of w{dead[1]} are away" in done.reason


def test_code_that_one_branch_lacks_restarts_no_worker_anywhere(town):
    del town["b3"].code.there["shop"]
    deploy(town, workdir="/srv/43")
    release = driven(town[driver(town)])
    assert (release.state, release.tried) == (ReleaseState.FAILED, ())
    assert release.reason == "release 1 does not load on branch b3: No module named 'shop'"


def test_a_gate_that_the_new_code_lacks_fails_the_check(town):
    deploy(town, gate="shop.selftset", workdir="/srv/43")
    assert "did you mean shop.selftest?" in driven(town[driver(town)]).reason


def test_a_change_that_does_not_load_is_released_when_it_does(town):
    house = town[driver(town)]
    town["b3"].machine.missing.add("/srv/43")
    house.admin.apps.put("shop", {"workdir": "/srv/43"})
    assert driven(house).state is ReleaseState.FAILED
    assert house.records.app("shop").spec.workdir == "/srv/43"
    town["b3"].machine.missing.clear()
    town["b3"].clock.advance(60.0)
    release = driven(house)
    assert (release.number, release.state, release.by) == (2, ReleaseState.DONE, "anna")


def test_a_moved_link_is_found_on_the_branches_that_have_it(town):
    town["b2"].machine.links["/srv/current"] = "/srv/43"
    town["b2"].machine.places[2] = CodePlace(workdir="/srv/42")
    release = deploy(town)
    assert release.before.links == (("/srv/43", "/srv/42"),)
    assert release.is_in_place, "the other machines have no link"


def test_an_earlier_branch_neither_drives_nor_holds_a_release_up(town):
    old, carry = driver(town), town.carry

    def without_releases(branch, call, arguments):
        if branch == old:
            raise NotSupported(f"does not know the call {call}")
        return carry(branch, call, arguments)

    for house in town:
        house.members.answer = without_releases
    asked = next(name for name in town.houses if name != old)
    deploy(town, asked, pool="threads")
    done = driven(town[driver(town, asked)])
    assert done.state is ReleaseState.DONE
    assert f"the branches of w{old[1]} run an earlier Cyme" in done.reason
