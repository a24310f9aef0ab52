"""A branch builds the bundles that it may need, and removes only those that nothing uses."""

from contextlib import nullcontext
from hashlib import sha256

import gevent
import pytest

from cyme.base.formats.archives import DIGEST_DIGITS
from cyme.base.formats.backup_format import FILES, Member, read_backup
from cyme.errors import Forbidden, InvalidRequest, NotFound
from cyme.hosting.backups.volumes import VolumeReader
from cyme.hosting.shipping import loop
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.tools import Tools
from cyme.hosting.shipping.transfer import Transfers
from cyme.models.branches import BranchInfo
from cyme.models.bundles import StepState
from cyme.models.requests.bundles import Choices
from cyme.values import replace
from cyme.watching.audit.use_cases import Audit
from tests.controller.house import House
from tests.doubles import double

CODE = b"the code of shop"
BUNDLE = sha256(CODE).hexdigest()[:DIGEST_DIGITS]
NEXT = "a" * DIGEST_DIGITS


class Disk(BundleDirectories):
    ready: set[str]


@pytest.fixture
def disk(tmp_path):
    """The directories of bundles; ``ready`` has their names."""
    ready = set()
    disk = double(Disk, home="", ready=ready, is_ready=ready.__contains__, names=ready.copy)
    disk.of, disk.of_all_users, disk.remove = lambda *_: disk, lambda: [disk], ready.remove
    disk.in_use.return_value, disk.written_in.return_value = set(), []
    disk.build.side_effect = lambda bundle, *_: ready.add(bundle)
    disk.root = tmp_path
    disk.tools.return_value = nullcontext(double(Tools))
    return disk


@pytest.fixture
def house(disk, tmp_path, monkeypatch):
    house, blobs = House(BranchInfo(id="b1", instances_max=9)), Blobs(tmp_path / "archives")
    monkeypatch.setattr(loop, "time", house.clock)
    for part in (
        house.service.hosting.builder,
        house.service.hosting.bundles,
        house.service.hosting.backups,
    ):
        part._blobs = blobs
        part._transfers = double(Transfers)
    house.service.hosting.builder._directories = house.service.hosting.bundles._directories = disk
    house.admin.apps.put("shop", {"celery_app": "shop", "bundle": BUNDLE})
    yield house
    house.stop()


def step(house, after_s=0):
    house.clock.advance(after_s)
    house.service.hosting.builder.step()
    gevent.joinall([each.greenlet for each in house.service.hosting.builder._attempts.values()], 30)


def upload(house, *pieces, offset=0):
    house.admin.hosting.bundles.upload(BUNDLE, pieces, offset=offset, size=len(CODE))
    return house.admin.hosting.bundles.received(BUNDLE)


def test_a_bundle_is_built_once_and_again_when_it_is_lost(house, disk):
    for builds in (1, 2):
        disk.ready.clear()
        step(house)
        step(house, 1000)
        assert (disk.ready, disk.build.call_count) == ({BUNDLE}, builds)


def test_a_drained_branch_builds_nothing(house, disk):
    house.members.change("b1", drained=True)
    step(house)
    disk.build.assert_not_called()


def test_a_failed_build_is_reported_and_repeated_after_growing_pauses(house, disk):
    disk.build.side_effect = BuildFailed("the index is away")
    for after_s, builds in (0, 1), (9, 1), (2, 2), (19, 2), (2, 3):
        step(house, after_s)
        assert disk.build.call_count == builds
    ((app, why),) = house.service.hosting.builder.failed_builds()
    assert (app, why.endswith("the index is away")) == ("shop", True)


def test_an_unexpected_error_fails_the_build_without_its_text(house, disk):
    disk.build.side_effect = KeyError("hush")
    build = house.service.hosting.builder.build_ahead(house.records.app("shop"))
    assert (build.state, "hush" in repr((build, house.last_event()))) == (StepState.FAILED, False)


def test_a_bundle_stays_for_an_app_a_process_or_a_recent_plan(house, disk):
    app = house.records.app("shop")
    disk.ready.update({BUNDLE, "unused", "running"})
    disk.in_use.return_value = {"running"}
    build = house.service.hosting.builder.build_ahead(
        replace(app, spec=replace(app.spec, bundle=NEXT))
    )
    assert build.state is StepState.DONE
    step(house, loop.AHEAD_KEPT_S - 1)
    assert disk.ready == {BUNDLE, NEXT, "running"}
    step(house, 2)
    assert disk.ready == {BUNDLE, "running"}


def test_only_a_whole_upload_of_an_admin_becomes_a_bundle(house):
    with pytest.raises(Forbidden):
        house.operator.hosting.bundles.upload(BUNDLE, [CODE], offset=0, size=len(CODE))
    assert upload(house, CODE[:3], CODE[3:5]) == (5, False)
    with pytest.raises(NotFound):
        house.admin.hosting.bundles.make("shop", BUNDLE, {}, Choices())
    with pytest.raises(InvalidRequest, match="less than the content"):
        upload(house, CODE[4:], offset=5)
    assert upload(house, CODE[5:], offset=5) == (len(CODE), True)


@pytest.mark.parametrize("has_code", [True, False])
def test_a_backup_has_the_code_of_an_app_or_names_it_as_missing(house, tmp_path, has_code):
    backups, file, contents = house.service.hosting.backups, tmp_path / "backup", []
    backups._own_members = lambda _: ()
    backups._audit = double(Audit, pages=tuple)
    if has_code:
        upload(house, CODE)
    else:
        backups._transfers.fetch.side_effect = BuildFailed("no branch has it")
    file.write_bytes(b"".join(house.admin.hosting.backups.stream(with_history=False)))
    about = read_backup(file, lambda member: contents.append(b"".join(member.pieces)))
    assert (about["apps"], CODE in contents) == (1, has_code)
    assert (f"{BUNDLE} of shop" in str(about["warnings"])) is not has_code


@pytest.mark.parametrize("with_history", [True, False])
def test_a_backup_has_the_history_unless_it_is_left_out(house, tmp_path, with_history):
    backups, file, contents = house.service.hosting.backups, tmp_path / "backup", []
    backups._own_members = lambda _: ()
    backups._audit = double(Audit, pages=tuple)
    backups._volumes = double(
        VolumeReader, members=lambda _: [Member(f"{FILES}volume", 5, iter([b"tasks"]))]
    )
    upload(house, CODE)
    file.write_bytes(b"".join(house.admin.hosting.backups.stream(with_history=with_history)))
    about = read_backup(file, lambda member: contents.append(b"".join(member.pieces)))
    assert (about["has_history"], b"tasks" in contents) == (with_history, with_history)


def test_no_bundle_is_made_for_a_wrong_parameter(house):
    bundles = house.admin.hosting.bundles
    bundles.upload(BUNDLE, [CODE], offset=0, size=len(CODE))
    with pytest.raises(InvalidRequest, match="python"):
        bundles.make("shop", BUNDLE, {"python": "bin/python"}, Choices())
