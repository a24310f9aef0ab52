"""What a branch reports of a build, when it tries again, and what it keeps on its disk."""

from types import SimpleNamespace

import gevent
import pytest
from gevent.event import Event
from msgspec import structs

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.errors import WorkerStartFailed
from cyme.hosting.shipping import loop
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.loop import RETRY_S_MIN, Builder
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.resolving import NO_LOCK
from cyme.hosting.shipping.transfer import Transfers
from cyme.models.application import ApplicationSource
from cyme.models.bundles import Build, StepState
from cyme.models.records import ReleaseState, Revision, WorkerSpec
from cyme.values import replace
from tests.doubles import double, recorder, stub
from tests.hosting.shipping import test_loop
from tests.watching.shop import NOW

disk = test_loop.disk

EARLIER, RUNNING, NEXT, DIGEST = (each * 16 for each in "abcd")
LOCK = structs.replace(NO_LOCK, other_extras={"images": ["pillow"]})


@pytest.fixture
def parts(tmp_path):
    (tmp_path / DIGEST).write_bytes(LOCK.encoded())
    return SimpleNamespace(
        blobs=double(Blobs, path=tmp_path.joinpath),
        transfers=double(Transfers),
        loop=double(PeriodicTask),
    )


@pytest.fixture
def builder(shop, parts, disk, monkeypatch):
    monkeypatch.setattr(loop, "time", shop.clock)
    monkeypatch.setattr(loop, "QUICK_BUILD_WAIT_S", 60.0)
    monkeypatch.setattr(loop, "PeriodicTask", recorder(loop.PeriodicTask, return_value=parts.loop))
    shop.records.apply([with_bundle(shop, RUNNING)])
    builder = Builder(shop.context, parts.blobs, parts.transfers, disk, shop.known)
    yield builder
    builder.stop(5.0)


def with_bundle(shop, bundle):
    app = shop.records.app("shop")
    return replace(app, spec=WorkerSpec(bundle=bundle), stamp=shop.records.next_stamp())


def release_of(shop, bundle=NEXT, before=RUNNING, **changes):
    old, new = (Revision(spec=WorkerSpec(bundle=each)) for each in (before, bundle))
    return shop.release(before=old, after=new, **{"state": ReleaseState.CHECKING} | changes)


@pytest.fixture
def build(shop, builder):
    return lambda release: builder.build_here(shop.records.app("shop"), release)


def test_a_start_clears_up_and_each_record_with_a_bundle_wakes_the_builder(
    shop, builder, parts, disk
):
    builder.start()
    shop.admin.apps.put("blog", {})
    assert (disk.recover.call_count, parts.loop.wake.call_count) == (1, 0)
    release_of(shop)
    shop.records.commit([with_bundle(shop, NEXT)], 5.0)
    assert parts.loop.wake.call_count == 2


def test_a_branch_that_has_not_started_waits_and_one_that_cannot_store_fails(shop, build, parts):
    release, parts.loop.is_running = release_of(shop), False
    assert build(release) == Build("b1", StepState.WAITING)
    shop.records.storage_fault = lambda: "full"
    assert build(release) == Build("b1", StepState.FAILED, "it cannot store a release: full")


def test_a_build_fetches_the_lock_and_the_archive(shop, build, parts, disk, tmp_path):
    assert build(release_of(shop, f"{NEXT}-{DIGEST}")) == Build("b1", StepState.DONE)
    assert [each.args[0] for each in parts.transfers.fetch.call_args_list] == [DIGEST, NEXT]
    assert disk.build.call_args.args[1:3] == (tmp_path / NEXT, LOCK)


def test_a_slow_transfer_shows_its_progress_and_does_not_begin_again(
    shop, build, parts, monkeypatch
):
    monkeypatch.setattr(loop, "QUICK_BUILD_WAIT_S", 0.0)
    parts.transfers.fetch.side_effect = lambda _digest, show: show(997, 1000) or Event().wait()
    for number in (1, 2):
        report = build(release_of(shop, number=number, created_at=NOW + number))
        gevent.sleep(0)
    assert (report.state, report.detail[:7]) == (StepState.FETCHING, "99 % of")
    assert parts.transfers.fetch.call_count == 1


@pytest.mark.parametrize("bundle", [EARLIER, NEXT])
def test_only_a_move_to_another_bundle_warns_of_files_in_the_running_one(
    shop, builder, build, disk, bundle
):
    disk.written_in.return_value = ["db.sqlite3"]
    assert builder.build_ahead(shop.records.app("shop")).detail == ""
    assert build(release_of(shop, bundle)).detail.endswith("the running one: 'db.sqlite3'")
    assert build(release_of(shop, bundle, before=bundle, number=2)).detail == ""


@pytest.mark.parametrize("error", [BuildFailed("No."), OSError("No.")])
def test_a_failed_build_is_repeated_after_its_pause_or_for_a_new_release_or_plan(
    shop, builder, build, disk, error
):
    disk.build.side_effect = error
    first = release_of(shop, RUNNING, created_at=NOW)
    for passed_s, builds in ((0, 1), (0, 1), (RETRY_S_MIN, 2)):
        shop.clock.advance(passed_s)
        assert (build(first), disk.build.call_count) == (
            Build("b1", StepState.FAILED, "No."),
            builds,
        )
    build(release_of(shop, RUNNING, number=2, created_at=NOW + 1))
    builder.build_ahead(shop.records.app("shop"))
    assert disk.build.call_count == 4


@pytest.mark.parametrize(
    ("owner", "drained", "apps"),
    [("b1", False, []), ("b0", False, ["shop"]), ("b2", False, ["shop"]), ("b2", True, [])],
)
def test_a_failed_build_is_reported_where_it_prevents_a_takeover(
    shop, builder, owner, drained, apps
):
    shop.admin.apps.put("blog", {})
    shop.known.builds.note_end(RUNNING, "No.")
    shop.give_away("w1", owner)
    shop.members.change("b1", drained=drained)
    assert [app for app, _ in builder.failed_builds()] == apps


def test_an_application_that_failed_for_want_of_the_bundle_is_loaded_again(shop, builder):
    failed = [
        ApplicationSource(celery_app="shop", python="python", workdir=f"/b1/bundles/{each}")
        for each in (EARLIER, RUNNING, NEXT)
    ]
    shop.known.wanted_here = lambda: [
        replace(failed[1], workdir=None),
        replace(failed[1], celery_app="loaded"),
        *failed,
    ]
    shop.known.has_failed = failed.__contains__
    stub(shop.known, "load", side_effect=WorkerStartFailed("No."))
    builder.build_ahead(shop.records.app("shop"))
    shop.known.load.assert_called_once_with(failed[1])


def test_a_missing_module_gets_the_advice_of_the_lock_once(builder, parts):
    error, bundle = "No module named 'PIL'.", f"{NEXT}-{DIGEST}"
    advised = f"{error} The extra images has pillow, and is not installed. Add --extra images."
    assert (builder.with_advice(error, None), builder.with_advice("Other.", bundle)) == (
        error,
        "Other.",
    )
    assert builder.with_advice(error, bundle) == advised
    parts.transfers.fetch.assert_called_once_with(DIGEST, patience_s=0)
    assert builder.with_advice(advised, bundle) == advised
    for failure in (BuildFailed("Lost."), OSError("Lost.")):
        parts.transfers.fetch.side_effect = failure
        assert builder.with_advice(error, bundle) == error


def test_the_code_of_own_releases_and_the_last_good_code_of_a_worker_stay(shop, builder, disk):
    for number, (bundle, at) in enumerate(((NEXT, NOW - 1), (NEXT, NOW + 1), (EARLIER, NOW)), 1):
        release_of(shop, bundle, number=number, state=ReleaseState.DONE, app_created_at=at)
    shop.known.spec_in_use = lambda *_: WorkerSpec(bundle="last-good")
    disk.ready.update({EARLIER, RUNNING, NEXT, "last-good"})
    shop.members.fenced = True
    builder.step()
    assert NEXT in disk.ready
    shop.members.fenced = False
    for _ in range(3):
        builder.step()
    assert (disk.ready, disk.bound_cache.call_count) == ({EARLIER, RUNNING, "last-good"}, 1)


def test_a_release_that_begins_during_the_clean_up_keeps_its_bundle(shop, builder, disk):
    disk.ready.update({RUNNING, NEXT, EARLIER})
    disk.in_use.side_effect = lambda: release_of(shop) and set()
    builder.step()
    assert disk.ready == {RUNNING, NEXT}


def test_a_failed_removal_is_repeated_and_written_files_are_named(shop, builder, disk):
    disk.ready.update({RUNNING, EARLIER})
    stub(disk, "remove", side_effect=[OSError("Busy."), "/written/a"])
    for _ in range(2):
        builder.step()
    assert shop.last_event().reason.endswith("are now in /written/a")
