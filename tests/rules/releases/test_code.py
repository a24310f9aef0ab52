"""What a release records of its code, and which code it restores."""

from cyme.models import releases
from cyme.models.records import DeployedCode, ReleaseKind, ReleaseState, Revision
from cyme.models.releases import SAME_CODE, CodeLocations
from cyme.values import replace
from cyme.watching.releases.rules import code
from cyme.watching.releases.rules.fleet import CodeCheck
from tests.rules.releases.samples import APP, OLD, change, deploy

LINK = "/srv/current"


def at(number):
    return ((LINK, f"/srv/{number}"), (f"{LINK}/venv", f"/srv/{number}/venv"))


def on(*names, number, digest=""):
    return DeployedCode(names, at(number), digest)


def loaded(number, digest, **packages):
    packages = tuple((LINK, name, each) for name, each in {"shop": digest, **packages}.items())
    return CodeCheck(has_ended=True, targets=at(number), digest=digest, packages=packages)


def moved(old, new, **fields):
    locations = CodeLocations(
        links=((f"/srv/{new}", f"/srv/{old}"),),
        running=(on("b1", "b2", number=old),),
        linked=(on("b1", "b2", number=new),),
    )
    return deploy(OLD, locations, **fields)


def test_different_code_is_named_with_its_branches_and_directories():
    checks = {"b1": loaded(43, "new"), "b2": loaded(42, "old"), "b3": loaded(43, "new")}
    assert code.difference(moved(42, 43), checks).startswith(
        "the branches have different code in shop: new on b1, b3 (/srv/43); old on b2 (/srv/42)."
    )
    assert not code.difference(moved(42, 43, waived=(SAME_CODE,)), checks)
    assert not code.difference(change()[1], checks)


def test_other_directories_and_a_package_of_one_machine_are_no_difference():
    assert not code.difference(
        moved(42, 43), {"b1": loaded(43, "a", gpu="g"), "b2": loaded(7, "a")}
    )


def test_a_link_that_only_some_branches_have_moved_is_named():
    checks = {"b1": loaded(43, "same"), "b2": loaded(42, "same")}
    assert code.unmoved_links(moved(42, 43), checks) == [
        "A link has moved on other branches, but not on b2."
    ]
    assert not code.unmoved_links(moved(42, 43), {"b2": checks["b2"]})


def test_a_deploy_records_only_the_branches_that_have_loaded_it():
    release = code.recorded(moved(42, 43), {"b1": loaded(43, "new"), "b3": loaded(7, "new")})
    assert release.after.deployed == (
        on("b1", number=43, digest="new"),
        on("b3", number=7, digest="new"),
    )
    assert not release.is_in_place


def test_other_files_in_the_deployed_directory_cannot_be_restored():
    done = code.recorded(moved(42, 43, state=ReleaseState.DONE), {"b1": loaded(43, "new")})
    again = deploy(latest=done, number=44)
    assert code.recorded(again, {"b1": loaded(43, "newer")}).is_in_place
    assert not code.recorded(again, {"b1": loaded(43, "new")}).is_in_place


def test_a_new_bundle_overwrites_nothing():
    done = code.recorded(moved(42, 43, state=ReleaseState.DONE), {"b1": loaded(43, "new")})
    again = deploy(latest=done, number=44)
    shipped = replace(again.after, spec=replace(again.after.spec, bundle="0" * 16))
    assert not code.recorded(replace(again, after=shipped), {"b1": loaded(43, "newer")}).is_in_place


def test_a_change_keeps_the_deployed_code_and_records_only_a_new_link():
    release = change()[1]
    assert code.recorded(release, {"b1": loaded(43, "new")}) is release
    release = replace(release, after=replace(release.after, deployed=(on("b1", number=43),)))
    assert code.recorded(release, {"b1": loaded(43, "new")}) is release
    other = replace(loaded(43, "new"), targets=(("/opt/current", "/opt/1"),))
    assert code.recorded(release, {"b1": other}).after.deployed[0].targets == other.targets


def test_a_rollback_restores_what_was_deployed_wherever_the_link_has_been():
    done = moved(42, 43, state=ReleaseState.DONE)
    assert releases.moved_links(done) == [("/srv/42", "/srv/43")]
    rejected = moved(44, 45, latest=done, number=44, state=ReleaseState.REVERTED)
    assert rejected.before.deployed == done.after.deployed
    running = replace(releases.current(APP, rejected), restarted=(on("w1", number=44),))
    _, back = releases.rolled_back(running, done, 45)
    assert (back.deployed, back.restarted) == ((on("b1", "b2", number=42),), None)


def test_nothing_is_left_of_a_release_that_has_failed_and_ended():
    assert releases.is_undone(deploy(state=ReleaseState.REVERTED))
    assert releases.is_undone(deploy(state=ReleaseState.FAILED))
    assert not releases.is_undone(deploy(state=ReleaseState.REVERTING))
    assert not releases.is_undone(deploy(state=ReleaseState.REVERTED, taken_back_by="ann"))
    assert not releases.is_undone(
        replace(deploy(state=ReleaseState.FAILED), kind=ReleaseKind.ROLLBACK)
    )


def test_restarts_deploy_a_moved_link_once_all_instances_have_the_same_code():
    def after(**numbers):
        revision = Revision(spec=OLD, deployed=(on("b1", "b2", number=42, digest="42"),))
        for name, number in numbers.items():
            followed = on(name, number=number, digest=str(number))
            revision = code.with_restart(revision, followed, owners[name])
        return revision, code.after_restarts(revision, owners.items())

    owners = {"w1": "b1", "w2": "b1", "w3": "b2"}
    assert after(w1=43, w2=43)[1] is after(w1=43, w2=44, w3=43)[1] is None
    assert after(w1=43, w2=43, w3=44)[1] is None
    assert after(w1=42)[0].restarted is None
    assert after(w1=43, w2=43, w3=43)[1] == Revision(
        spec=OLD, deployed=(on("b1", "b2", number=43, digest="43"),)
    )


def test_a_dry_run_warns_of_what_would_fail_it_and_of_what_it_could_not_check():
    def warnings(**checks):
        return code.previewed(moved(42, 43), checks, ()).warnings

    assert warnings(b1=loaded(43, "new")) is None
    assert "different code" in warnings(b1=loaded(43, "new"), b3=loaded(43, "old"))[0]
    assert warnings(b1=CodeCheck(has_ended=True, error="No module named 'x'."), b2=CodeCheck()) == (
        "The release would fail, because it does not load on branch b1: No module named 'x'.",
        "The code has not loaded on b2 yet. Try again for its warnings.",
    )


def test_a_directory_that_is_no_link_has_not_moved():
    plain = replace(loaded(42, "same"), targets=((LINK, LINK),))
    assert code.unmoved_links(moved(42, 43), {"b1": loaded(42, "same"), "b2": plain}) == []


def test_a_branch_that_names_no_code_is_not_recorded():
    release = code.recorded(moved(42, 43), {"b1": loaded(43, "new"), "b2": CodeCheck()})
    assert release.after.deployed == (on("b1", number=43, digest="new"),)


def test_restarts_on_one_branch_into_two_directories_deploy_nothing():
    revision = Revision(spec=OLD, restarted=(on("w1", number=43), on("w2", number=44)))
    assert code.after_restarts(revision, [("w1", "b1"), ("w2", "b1")]) is None


def test_a_restart_without_a_digest_does_not_differ_from_the_others():
    revision = Revision(spec=OLD, restarted=(on("w1", number=43, digest="a"), on("w2", number=43)))
    deployed = code.after_restarts(revision, [("w1", "b1"), ("w2", "b2")]).deployed
    assert set(deployed) == {on("b1", number=43, digest="a"), on("b2", number=43)}
