"""Where the links of an app lead, compared with its deployed code."""

import pytest

from cyme.models.records import DeployedCode, ReleaseState, Revision, WorkerSpec
from cyme.values import replace
from tests.controller.house import BROKER
from tests.doubles import stub

LINK = "/srv/current"
SPEC = WorkerSpec(broker=BROKER, workdir=LINK)


@pytest.fixture
def shop(shop):
    """Its link leads to /srv/43."""
    shop.records.apply([shop.context.writes.next_version(shop.records.app("shop"), spec=SPEC)])
    shop.machine.links[LINK] = "/srv/43"
    shop.machine.place_of_worker = lambda _pid: None
    return shop


def deploy(shop, *targets, spec=SPEC, digest="", restarted=None):
    shop.records.apply([shop.context.writes.next_version(shop.records.app("shop"), spec=spec)])
    deployed = (DeployedCode(("b1",), targets, digest),)
    after = Revision(spec=spec, deployed=deployed, restarted=restarted)
    return shop.release(after=after, is_declared=True)


def places(shop):
    return shop.service.hosting.links.code_places_here("shop", SPEC)


def on_b1(target):
    return (DeployedCode(("b1",), ((LINK, target),)),)


def test_a_link_that_leads_to_the_running_code_has_not_moved(shop):
    assert (places(shop).links, places(shop).has_unmoved) == ((), True)


def test_a_branch_does_not_report_the_links_of_another_branch(shop):
    shop.give_away(shop.put("w2", workdir="/srv/other").name)
    assert places(shop).linked == on_b1("/srv/43")


def test_the_first_code_still_counts_as_running_after_a_release_was_taken_back(shop):
    stub(shop.known.first_targets, "of", return_value={LINK: "/srv/41"})
    shop.release(state=ReleaseState.REVERTED, has_passed=True, before=Revision(spec=SPEC))
    assert places(shop).running == on_b1("/srv/41")


def test_the_link_stands_in_for_a_deployed_directory_that_is_gone(shop, tmp_path):
    deploy(shop, (LINK, str(tmp_path / "gone")))
    assert places(shop).running == on_b1("/srv/43")


def test_an_app_without_deployed_code_costs_its_owners_no_question(shop):
    shop.members.change("b2")
    shop.give_away("w1")
    shop.release()
    stub(shop.members, "answer", return_value=())
    assert (shop.service.hosting.links.doubts("shop"), shop.members.forwarded) == ([], [])


def test_a_restart_is_named_with_the_directory_behind_its_link(shop, tmp_path):
    shop.machine.links[LINK] = str(tmp_path)
    restarted = (DeployedCode(("w1",), (("/opt/venv", "/opt/venv"), (LINK, "/srv/44"))),)
    deploy(shop, (LINK, str(tmp_path)), restarted=restarted)
    assert shop.service.hosting.links.doubts("shop") == [
        "After a restart, w1 took /srv/44, which is not deployed."
    ]


def test_an_environment_inside_a_moved_directory_is_no_second_doubt(shop, tmp_path):
    spec = replace(SPEC, env=(("PYTHONPATH", f"{LINK}/lib"),))
    shop.machine.targets_of = lambda *_: ((LINK, "/srv/43"), (f"{LINK}/lib", "/srv/43/lib"))
    deploy(shop, (LINK, str(tmp_path)), (f"{LINK}/lib", str(tmp_path)), spec=spec)
    [doubt] = shop.service.hosting.links.doubts("shop")
    assert doubt.startswith(f"On b1, {LINK} leads to /srv/43, which is not deployed.")


def test_files_are_not_compared_before_their_application_has_loaded(shop, tmp_path):
    shop.machine.links[LINK] = str(tmp_path)
    deploy(shop, (LINK, str(tmp_path)), digest="0123")
    assert shop.service.hosting.links.code_doubts_here("shop") == ()


def test_a_restart_with_the_deployed_code_is_neither_explained_nor_written(shop, tmp_path):
    shop.machine.links[LINK] = str(tmp_path)
    release = deploy(shop, (LINK, str(tmp_path)))
    restarts = shop.service.hosting.restarts
    assert restarts.note_of_restart_here("w1") == ""
    restarts.follow(shop.records.instance("w1"), replace(SPEC, workdir=str(tmp_path)), "anna")
    assert shop.records.release("shop") == release


def test_a_restart_during_a_release_does_not_change_it(shop):
    release = shop.release(state=ReleaseState.FIRST)
    noted = shop.admin.hosting.restarts.note_restart_here(
        shop.records.instance("w1"), ((LINK, "/srv/43"),), "", "anna"
    )
    assert noted == shop.records.release("shop") == release


def test_a_restart_is_not_noted_if_its_link_has_moved_again_during_the_load(shop, tmp_path):
    release = deploy(shop, (LINK, str(tmp_path)))
    loaded = replace(SPEC, workdir="/srv/42")
    restarts, instance = shop.service.hosting.restarts, shop.records.instance("w1")
    restarts.follow(instance, loaded, "anna")
    assert shop.records.release("shop") == release
    restarts.follow(instance, replace(SPEC, workdir="/srv/43"), "anna")
    assert shop.records.release("shop").number == 2
