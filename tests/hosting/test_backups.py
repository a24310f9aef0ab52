"""A backup is whole, or says what it lacks, or is refused by its readers."""

from types import SimpleNamespace

import pytest

from cyme.base.formats.backup_format import BadBackup, Member, read_backup
from cyme.errors import Conflict, Forbidden, NotSupported, Unavailable
from cyme.hosting.backups.use_cases import ARCHIVES_DIR, Backups
from cyme.hosting.backups.volumes import VolumeReader
from cyme.hosting.joining.use_cases import Joining
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.transfer import Transfers
from cyme.models.records import ReleaseState
from cyme.models.records.__init__ import Release
from cyme.values import replace
from cyme.watching.audit.rules import gap
from cyme.watching.audit.use_cases import Audit, packed_entries
from cyme.watching.history.volumes import Mark, Volume
from tests.controller.house import ADMIN
from tests.doubles import double, stub

CURRENT, EARLIER, LOCK = "b" * 32, "a" * 32, "c" * 32
ENTRIES = [gap(1.0, 2.0, "x")]


@pytest.fixture
def parts(tmp_path):
    parts = SimpleNamespace(
        audit=double(Audit),
        volumes=double(VolumeReader),
        joining=double(Joining),
        blobs=double(Blobs),
        transfers=double(Transfers),
    )
    parts.own = lambda records: [Member.of(f"records/{each.name}", b"") for each in records]
    parts.audit.pages.return_value = [ENTRIES]
    parts.volumes.members.return_value = [Member.of("files/history", b"tasks")]
    parts.joining.credentials().fingerprint = "f1"
    parts.joining.addresses.return_value = ["b1:8443"]
    parts.blobs.path = tmp_path.joinpath
    parts.blobs.size = lambda digest: (tmp_path / digest).stat().st_size
    return parts


@pytest.fixture
def back_up(house, parts, tmp_path):
    """Make a backup, and return its description and its members."""
    house.declare()
    others = (parts.audit, parts.volumes, parts.joining, parts.blobs, parts.transfers)
    backups = Backups(house.service.context, parts.own, *others)

    def make(*, with_history=False):
        path, members = tmp_path / "backup", {}
        path.write_bytes(b"".join(backups.stream(with_history=with_history, caller=ADMIN)))
        return read_backup(path, lambda it: members.update({it.name: b"".join(it.pieces)})), members

    return make


def deploy(house, bundle):
    before = house.records.app("shop")
    after = house.service.context.writes.next_version(
        before, spec=replace(before.spec, bundle=bundle)
    )
    house.records.apply([after])
    return double(
        Release,
        before=before,
        after=after,
        app_created_at=before.created_at,
        state=ReleaseState.FAILED,
    )


def test_only_an_admin_of_a_running_branch_gets_a_backup(house):
    with pytest.raises(Forbidden):
        house.operator.hosting.backups.stream(with_history=False)
    with pytest.raises(NotSupported):
        house.admin.hosting.backups.stream(with_history=False)


def test_the_task_history_is_included_on_request(back_up):
    members = {"records/shop": b"", "audit/0": packed_entries(ENTRIES)}
    assert back_up()[1] == members
    assert back_up(with_history=True)[1] == {**members, "files/history": b"tasks"}


def test_a_backup_describes_its_cluster(house, parts, back_up):
    house.put("w1")
    house.put("w2")
    expected = {"branch": "b1", "apps": 1, "instances": 2, "schedules": 0, "warnings": []}
    with_tls = expected | {"fingerprint": "f1", "addresses": ["b1:8443"]}
    assert back_up()[0].items() >= with_tls.items()
    parts.joining.credentials.side_effect = Conflict("It serves no TLS.")
    assert back_up()[0].items() >= (expected | {"fingerprint": "", "addresses": []}).items()


@pytest.mark.parametrize("fault", [Unavailable, OSError])
def test_a_backup_that_fails_on_its_way_cannot_be_restored(parts, back_up, fault):
    parts.audit.pages.side_effect = fault("It broke.")
    with pytest.raises(BadBackup, match="is incomplete: It broke"):
        back_up()


def test_the_shipped_code_is_included(house, back_up, tmp_path):
    deploy(house, f"{CURRENT}-{LOCK}")
    contents = {CURRENT: b"code", LOCK: b""}
    for digest, content in contents.items():
        (tmp_path / digest).write_bytes(content)
    _, members = back_up()
    assert {each: members[f"files/{ARCHIVES_DIR}/{each}"] for each in contents} == contents


@pytest.mark.parametrize("is_of_deleted_app", [False, True])
def test_code_that_no_branch_has_is_named_with_its_owner(
    house, parts, back_up, monkeypatch, is_of_deleted_app
):
    deploy(house, f"{EARLIER}-{LOCK}")
    release = deploy(house, f"{CURRENT}-{LOCK}")
    release.app_created_at -= 60 * is_of_deleted_app
    monkeypatch.setattr(house.records, "releases_of", lambda _app: [release])
    parts.transfers.fetch.side_effect = BuildFailed("Nobody has it.")
    named = {each.split("the code ")[1].split(".")[0] for each in back_up()[0]["warnings"]}
    for_rollback = [] if is_of_deleted_app else [f"{EARLIER} of a release of shop"]
    assert named == {f"{CURRENT} of shop", f"{LOCK} of shop", *for_rollback}


def test_each_volume_is_read_from_a_branch_that_has_it(house):
    inventories = {
        name: SimpleNamespace(volumes={name * 8: Volume(name * 8, name, 0.0, 0.0, Mark(1, "a"))})
        for name in ("b2", "b3")
    }
    telemetry = house.service.telemetry
    stub(telemetry.copying.inventories, "exchange_with", return_value=inventories)
    ask = stub(house.peers, "ask", return_value=("handle", 0))
    list(VolumeReader(house.service.context, telemetry).members([]))
    asked = [(each.args[0], each.kwargs["key"]) for each in ask.mock_calls]
    assert asked == [("b2", "b2" * 8), ("b3", "b3" * 8)]
