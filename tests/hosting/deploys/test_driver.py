"""When a release needs its driver, and how that deals with bundles and absent branches."""

from types import SimpleNamespace
from unittest.mock import call

import pytest

from cyme.brokers.monitors import Brokers
from cyme.errors import BrokerUnavailable, Conflict, OwnerUnreachable, Unavailable
from cyme.hosting.deploys import loop
from cyme.hosting.deploys.loop import CUT_OFF, UNKNOWN_AUTHOR, ReleaseDriver
from cyme.hosting.deploys.references import References
from cyme.hosting.deploys.stand_ins import StandIns
from cyme.hosting.deploys.trial_tasks import TrialTasks
from cyme.hosting.placement.partitions import Partitions
from cyme.hosting.shipping.shipments import Shipments
from cyme.models.branches import BranchState
from cyme.models.bundles import Build, CommandRun, Shipment, StepState
from cyme.models.records import EPOCH_STAMP, ReleaseKind, ReleaseState, Revision, WorkerSpec
from cyme.models.releases import EVERYONE
from cyme.peers.loop import AppLoop
from cyme.values import replace
from cyme.watching.releases.inquiries import Inquiries
from cyme.watching.releases.rules.blame import Health
from cyme.watching.releases.rules.fleet import BranchReport, CodeCheck
from cyme.watching.releases.rules.task_comparison import Comparison
from cyme.watching.releases.writer import ReleaseWriter
from tests.doubles import double, recorder, stub
from tests.watching.shop import NOW

SHIPPED = Revision(spec=WorkerSpec(bundle="a" * 16))


@pytest.fixture
def parts():
    parts = SimpleNamespace(
        stand_ins=double(StandIns, of=lambda _app: [], groups=lambda _app: {}),
        inquiries=double(Inquiries, known_findings=lambda _: None, health=lambda *_: Health()),
        tasks=double(
            TrialTasks, compared=lambda *_: Comparison(), at_work=lambda _, silent: silent
        ),
        shipments=double(
            Shipments, explained=lambda step: step, next_step=lambda _, it: replace(it)
        ),
        references=double(References),
        partitions=double(Partitions),
        brokers=double(Brokers),
    )
    parts.references.review.return_value = (("a warning",), (), "")
    parts.partitions.must_yield.return_value = False
    return parts


@pytest.fixture
def driver(shop, parts):
    """It drives the releases of the shop, whose worker runs on the branch b2."""
    shop.members.change("b2")
    shop.give_away("w1")
    stub(shop.members, "answer", return_value=BranchReport())
    writer = ReleaseWriter(shop.context, shop.service.statuses)
    return ReleaseDriver(
        shop.context,
        shop.service.hosting.release_checks,
        writer,
        parts.references,
        parts.stand_ins,
        parts.tasks,
        parts.inquiries,
        parts.brokers,
        parts.shipments,
        parts.partitions,
    )


@pytest.fixture
def begin(shop):
    """Stores a release of new code that began 100 seconds ago."""

    def store(state, **changes):
        same = Revision(spec=shop.records.app("shop").spec)
        usual = {"before": same, "after": replace(same, code=1), "created_at": NOW - 100}
        return shop.release(state=ReleaseState(state), **usual | changes)

    return store


@pytest.fixture
def rule(monkeypatch):
    """Stands in for the rules, and decides to wait."""
    monkeypatch.setattr(
        loop, "next_step", rule := recorder(loop.next_step, side_effect=lambda it, _: replace(it))
    )
    return rule


def driven(shop, driver):
    driver.drive("shop")
    return shop.records.release("shop")


def test_an_open_release_is_watched_from_the_start_and_from_its_arrival(shop, driver, begin):
    begin("first")
    shop.admin.apps.put("blog", {})
    driver.loop = double(AppLoop)
    driver.start()
    begin("done", number=2)
    begin("checking", number=3)
    assert driver.loop.watch.call_args_list == [call("shop")] * 2


def test_an_ended_release_needs_a_driver_only_for_its_stand_ins(driver, parts, begin):
    begin("done")
    assert not driver.loop.is_due("shop")
    assert not driver.loop.is_due("unknown")
    parts.stand_ins.of = lambda _app: ["shop-trial"]
    assert driver.loop.is_due("shop")


@pytest.mark.parametrize(
    "change", [{"deleted": True}, {"created_at": NOW + 5}, {"created_at": NOW - 5}]
)
def test_the_releases_of_an_app_that_an_earlier_branch_deleted_are_removed(shop, driver, change):
    app = shop.records.app("shop")
    stamp = app.stamp.next(0, "b2")
    shop.release(1)
    newer = [shop.release(n, app_stamp=it) for n, it in ((3, stamp.next(0, "b2")), (2, stamp))]
    shop.records.apply([replace(app, stamp=stamp, **change)])
    assert driver.loop.is_due("shop")
    driver.drive("shop")
    assert list(shop.records.releases_of("shop")) == newer


def test_only_a_branch_that_reaches_the_tasks_of_an_app_suits_as_its_driver(shop, driver):
    shop.context.embedded.reaches = lambda branch, _app: branch == "b2"
    assert [driver.loop.suits(each, "shop") for each in ("b1", "b2")] == [False, True]
    assert driver.loop.suits("b1", "without-instances")


def test_a_fenced_branch_neither_offers_to_drive_nor_writes(shop, driver, begin):
    release = begin("first", waits_for=CUT_OFF)
    shop.members.fenced = True
    with pytest.raises(Unavailable):
        driver.latest_release_here("shop")
    assert driven(shop, driver) == release


def test_a_change_without_a_release_gets_one_at_the_second_look(shop, driver):
    shop.members.answer.return_value = None
    shop.release(is_declared=True, after=Revision(spec=WorkerSpec(pool="solo")))
    assert [driven(shop, driver).by for _ in range(2)] == ["anna", UNKNOWN_AUTHOR]


@pytest.mark.parametrize(
    ("state", "kind", "waits"),
    [
        ("first", ReleaseKind.DEPLOY, True),
        ("running", ReleaseKind.CHANGE, True),
        ("first", ReleaseKind.ROLLBACK, False),
        ("reverting", ReleaseKind.DEPLOY, False),
        ("done", ReleaseKind.DEPLOY, False),
    ],
)
@pytest.mark.parametrize("note", ["a gate", "the tasks"])
def test_a_cut_off_branch_only_goes_back_and_says_so_once(
    shop, driver, parts, begin, rule, state, kind, waits, note
):
    shipment = Shipment(builds=(Build("b3"),), before=CommandRun("migrate", "b4"))
    begin(state, kind=kind, shipment=shipment, waits_for=note)
    parts.partitions.must_yield = {"b2", "b3", "b4"}.__eq__
    driven(shop, driver)
    release = driven(shop, driver)
    assert (release.waits_for, release.version) == ((CUT_OFF, 2) if waits else (note, 1))


@pytest.mark.parametrize(
    ("state", "build", "news", "goes_on"),
    [
        ("checking", StepState.BUILDING, "", False),
        ("checking", StepState.DONE, "it is built", False),
        ("checking", StepState.DONE, "", True),
        ("first", StepState.BUILDING, "", True),
    ],
)
def test_a_release_goes_on_once_its_bundle_is_recorded_as_built(
    shop, driver, parts, begin, rule, state, build, news, goes_on
):
    begin(state, after=SHIPPED, shipment=Shipment(builds=(Build("b2", build),)))
    parts.shipments.next_step = lambda _app, release: replace(release, reason=news)
    release = driven(shop, driver)
    assert (release.reason, release.version, rule.called) == (news, 2 if news else 1, goes_on)


@pytest.mark.parametrize("state", ["checking", "first"])
def test_a_stand_in_without_room_fails_the_release_with_advice(shop, driver, parts, begin, state):
    begin(state)
    parts.stand_ins.follow.side_effect = Conflict("No room.")
    parts.shipments.explained = lambda step: replace(step, reason=f"{step.reason} Advice.")
    release = driven(shop, driver)
    assert release.state is ReleaseState.FAILED
    assert release.reason.endswith("for its trial: No room. Advice.")


@pytest.mark.parametrize(
    ("state", "is_loaded", "is_reviewed"),
    [("checking", True, True), ("checking", False, False), ("first", True, False)],
)
def test_the_new_code_is_reviewed_between_its_load_and_its_trial(
    shop, driver, begin, rule, state, is_loaded, is_reviewed
):
    begin(state)
    shop.members.answer.return_value = BranchReport(check=CodeCheck(has_ended=is_loaded))
    driver.drive("shop")
    assert bool(rule.call_args.args[1].warnings) is is_reviewed


@pytest.mark.parametrize(
    ("error", "version"),
    [
        (OwnerUnreachable, 1),
        (Conflict, 9),
    ],
)
def test_a_branch_without_a_report_is_silent_or_ahead(shop, driver, begin, rule, error, version):
    release = begin("first")
    later = replace(release, version=9, stamp=release.stamp.next(0, "b2"))
    shop.members.answer.side_effect = [error("No."), later]
    assert driven(shop, driver).version == version
    fleet = rule.call_args.args[1]
    assert fleet.silent == {"b2"}


@pytest.mark.parametrize(
    ("stats", "first", "behind"),
    [
        ({"w1@b2": {"uptime": 101}}, "", ("w1",)),
        ({"w1@b2": {"uptime": 100}}, "", None),
        ({"w1@b2": "an error"}, "", None),
        (BrokerUnavailable("Away."), "", ("w1",)),
        ({}, "w1", None),
    ],
)
def test_a_cut_off_worker_is_behind_if_it_is_older_or_works_untried(
    shop, driver, parts, begin, stats, first, behind
):
    begin("running", reached=EVERYONE, first=first)
    shop.members.change("b2", state=BranchState.FAILED)
    parts.brokers.control.return_value.ask.side_effect = [stats]
    release = driven(shop, driver)
    assert (release.state, release.behind) == (ReleaseState.DONE, behind)


def test_a_release_goes_back_although_a_stranded_worker_cannot_be_reached(
    shop, driver, parts, begin
):
    begin("reverting", tried=("w1",))
    shop.members.change("b2", state=BranchState.FAILED)
    control = parts.brokers.control.return_value
    control.stats.side_effect = control.shutdown.side_effect = BrokerUnavailable("Away.")
    assert driven(shop, driver).state is ReleaseState.REVERTED


def test_the_earlier_releases_of_a_living_app_are_not_left_behind(shop, driver):
    earlier = shop.release(1, app_stamp=EPOCH_STAMP)
    shop.release(2, deleted=True)
    driver.drive("shop")
    assert shop.records.releases_of("shop") == [earlier]


def test_a_release_no_longer_says_that_it_is_cut_off_once_it_is_not(shop, driver, begin, rule):
    begin("first", waits_for=CUT_OFF)
    assert driven(shop, driver).waits_for is None


def test_no_branch_is_asked_about_a_release_that_has_ended(shop, driver, begin):
    release = begin("done")
    assert (driven(shop, driver), shop.members.forwarded) == (release, [])


def test_the_reason_of_a_step_is_stored_without_secrets(shop, driver, begin, rule):
    begin("first", after=Revision(spec=WorkerSpec(env=(("API_KEY", "hush-hush-hush"),))))
    rule.side_effect = lambda release, _: replace(release, reason="KeyError: hush-hush-hush")
    assert driven(shop, driver).reason == "KeyError: ********"


def test_the_rules_learn_which_instances_are_retiring(shop, driver, begin, rule):
    shop.admin.instances.put("shop", "w2", {}, branch="b1")
    shop.mark("w2", is_retiring=True)
    begin("first")
    driver.drive("shop")
    assert rule.call_args.args[1].retiring == {"w2"}
