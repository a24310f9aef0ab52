"""What a request to deploy, roll back or restore starts, and what it is refused."""

import pytest

from cyme.errors import (
    Conflict,
    DeadlineExceeded,
    Forbidden,
    InvalidRequest,
    OwnerUnreachable,
    PreconditionFailed,
)
from cyme.hosting.deploys.use_cases import LOAD_PART
from cyme.models.branches import BranchState
from cyme.models.bundles import CommandRun, Shipment
from cyme.models.records import ReleaseKind, ReleaseState, Revision, WorkerSpec
from cyme.models.releases import STRANDING, RolloutOptions
from cyme.peers.loop import AppLoop
from cyme.values import replace
from cyme.watching.releases.rules.fleet import CodeCheck
from tests.doubles import double, recorder, stub
from tests.watching.shop import RABBIT

USUAL = RolloutOptions()


@pytest.fixture
def releases(shop):
    shop.service.hosting.release_driver.loop = double(AppLoop, in_charge=lambda _app: "b1")
    return shop.admin.hosting.releases


@pytest.fixture
def history(shop, releases):
    """Three completed releases, each of which ran a command and chose another directory."""
    shop.admin.apps.put("shop", {"is_enabled": False})
    for number in (1, 2, 3):
        done = releases.deploy("shop", {"workdir": f"/v{number}"}, RolloutOptions(at_a_time="7"))
        shipment = Shipment(before=CommandRun(f"migrate {number}", "b1", "done"))
        shop.records.apply([replace(done, shipment=shipment, version=done.version + 1)])


def workdir(shop):
    return shop.records.app("shop").spec.workdir


def test_only_an_admin_runs_a_command_before_a_release(shop):
    with pytest.raises(Forbidden, match="run a command"):
        shop.operator.hosting.releases.deploy("shop", {}, RolloutOptions(before="migrate"))
    assert shop.operator.hosting.releases.deploy("shop", {}, USUAL).by == "otto"


def test_only_an_admin_undoes_parameters_of_a_later_version(shop):
    later = Revision(spec=WorkerSpec(unknown=((999, b"\x01"),)))
    release = shop.release(state=ReleaseState.FIRST, before=Revision(spec=WorkerSpec()))
    shop.records.apply([replace(release, after=later, version=2)])
    with pytest.raises(Forbidden, match="does not know"):
        shop.operator.hosting.releases.roll_back("shop")


@pytest.mark.parametrize(
    ("changes", "waived", "is_in_place"),
    [({}, None, True), ({"pool": "solo"}, None, False), ({"broker": RABBIT}, (STRANDING,), False)],
)
def test_a_dry_run_shows_the_release_and_writes_nothing(
    shop, releases, changes, waived, is_in_place
):
    release = releases.deploy("shop", changes, USUAL, dry_run=True)
    assert (release.waived, release.is_in_place, shop.service.release_lists.all("shop")) == (
        waived,
        is_in_place,
        [],
    )


@pytest.mark.parametrize(
    ("reply", "words"),
    [
        (CodeCheck(has_ended=True, error="KeyError"), "does not load on branch b2: KeyError"),
        (OwnerUnreachable("Away."), "has not loaded on b2 yet"),
    ],
)
def test_a_dry_run_reports_how_the_code_loads_on_other_branches(shop, releases, reply, words):
    check = recorder(lambda _timeout_s: None, side_effect=[reply])

    def forward(_branch, call, _arguments, *, timeout_s):
        if call != "check_code_here":
            raise OwnerUnreachable("Away.")
        return check(timeout_s)

    shop.members.change("b2")
    shop.give_away("w1")
    shop.members.forward = forward
    assert words in str(releases.deploy("shop", {}, USUAL, dry_run=True, timeout_s=60).warnings)
    check.assert_called_once_with(LOAD_PART * 60)


def test_an_open_release_is_out_of_reach_of_all_absent_branches(shop, releases):
    shop.members.change("b2", state=BranchState.FAILED)
    shop.give_away(shop.put("w2").name)
    assert shop.service.release_lists.out_of_reach(shop.release(state=ReleaseState.FIRST)) == {"w2"}


def test_a_release_under_way_turns_round_once(shop, releases):
    begun = releases.deploy("shop", {"pool": "solo"}, RolloutOptions(at_a_time="7"))
    preview = releases.roll_back("shop", dry_run=True)
    assert (preview.state, preview.at_a_time, shop.service.release_lists.all("shop")) == (
        "reverting",
        "7",
        [begun],
    )
    back = releases.roll_back("shop", at_a_time="2")
    assert (back.state, back.at_a_time, shop.service.release_lists.all("shop")) == (
        "reverting",
        "2",
        [back],
    )
    assert releases.roll_back("shop") == back


def test_a_rollback_needs_a_release(releases):
    with pytest.raises(Conflict, match="no release to roll back"):
        releases.roll_back("shop")


def test_a_completed_release_is_undone_by_a_new_one(shop, releases, history):
    with pytest.raises(Conflict, match="undo release 3, not release 2"):
        releases.roll_back("shop", number=2)
    learn = stub(shop.service.applications, "learn_serializers")
    for dry_run, place in ((True, "/v3"), (False, "/v2")):
        release = releases.roll_back("shop", dry_run=dry_run)
        assert (release.kind, release.undoes, workdir(shop)) == (ReleaseKind.ROLLBACK, 3, place)
        assert release.warnings == ("A rollback does not undo 'migrate 3'.",)
    assert list(learn.call_args.args[2]) == ["workdir"]


def test_after_a_failed_release_the_one_before_is_undone_only_by_its_number(
    shop, releases, history
):
    failed = shop.release(
        4, state=ReleaseState.REVERTED, before=shop.service.release_lists.get("shop", "3").after
    )
    assert releases.roll_back("shop") == releases.roll_back("shop", number=4) == failed
    assert releases.roll_back("shop", number=3).undoes == 3


def test_a_restore_undoes_all_later_releases(shop, releases, history):
    assert releases.restore("shop", 3) == shop.service.release_lists.get("shop", "3")
    assert (releases.restore("shop", 1, dry_run=True).at_a_time, workdir(shop)) == ("7", "/v3")
    release = releases.restore("shop", 1, at_a_time="2")
    assert (release.restores, release.at_a_time, workdir(shop)) == (1, "2", "/v1")
    assert release.warnings == tuple(f"A rollback does not undo 'migrate {n}'." for n in (3, 2))


@pytest.mark.parametrize(
    ("action", "arguments"), [("deploy", ({}, USUAL)), ("roll_back", ()), ("restore", (1,))]
)
def test_no_release_begins_while_the_content_of_its_app_is_written(
    shop, releases, history, action, arguments
):
    with (
        shop.context.writes.holding_app("shop", shop.context.deadlines.after(5)),
        pytest.raises(DeadlineExceeded),
    ):
        getattr(releases, action)("shop", *arguments, timeout_s=0.001)


def test_the_release_of_a_stopped_app_waits_for_its_command(shop, releases):
    shop.admin.apps.put("shop", {"is_enabled": False})
    release = releases.deploy("shop", {"bundle": "a" * 16}, RolloutOptions(before="migrate"))
    assert (release.state, release.version) == (ReleaseState.CHECKING, 1)


def test_a_deploy_that_cannot_work_is_not_sent_to_its_driver(shop, releases):
    shop.members.change("b2")
    shop.service.hosting.release_driver.loop.in_charge = lambda _app: "b2"
    with pytest.raises(InvalidRequest, match="colour"):
        releases.deploy("shop", {"colour": "red"}, USUAL)
    assert shop.members.forwarded == []


def test_a_driver_refuses_a_parameter_that_only_the_asked_branch_knows(shop, releases):
    app = shop.records.app("shop")
    with pytest.raises(InvalidRequest, match="colour"):
        releases.deploy_here(app, {"colour": "red"}, USUAL, dry_run=False, if_match=None)


def test_a_deploy_needs_the_app_at_the_version_that_was_read(releases):
    with pytest.raises(PreconditionFailed, match="not at 9"):
        releases.deploy("shop", {}, USUAL, if_match=9)


def test_a_deploy_that_would_make_an_instance_invalid_is_refused(shop, releases):
    shop.put("w2", max_concurrency=4)
    with pytest.raises(InvalidRequest, match="'w2' invalid"):
        releases.deploy("shop", {"pool": "solo"}, USUAL)


def test_a_dry_run_does_not_load_a_bundle_that_no_branch_has_built(shop, releases):
    shipped = {"celery_app": "shop", "bundle": "a" * 16}
    assert releases.deploy("shop", shipped, USUAL, dry_run=True).warnings is None


def test_a_dry_run_does_not_expect_a_failed_branch_to_load_the_code(shop, releases):
    shop.members.change("b2", state=BranchState.FAILED)
    shop.give_away("w1")
    assert "not loaded" not in str(releases.deploy("shop", {}, USUAL, dry_run=True).warnings)


def test_a_release_that_was_never_completed_cannot_be_restored(shop, releases):
    shop.release(state=ReleaseState.REVERTED)
    with pytest.raises(Conflict, match="Release 1 was never completed"):
        releases.restore("shop", 1)
