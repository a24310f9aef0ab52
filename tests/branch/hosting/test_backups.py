"""What a backup has, and which backups a restore refuses."""

import gzip
import re
import tarfile
import zlib

import pytest

from cyme.base.formats import backup_format
from cyme.base.formats.backup_format import Member
from cyme.branch import directory
from cyme.branch.hosting.backup_contents import COPIED, GATHERED, LEFT_OUT, MACHINE_SETTINGS
from cyme.branch.hosting.setup.unpacking import checked_backup, unpack_files
from cyme.branch.settings import TABLE
from cyme.errors import SettingsError
from cyme.hosting.backups.packer import Packer
from cyme.version import __version__
from tests.house.checkout import ROOT


def test_each_file_of_a_branch_is_in_the_backup_or_left_out_on_purpose():
    named = {value for name, value in vars(directory).items() if name.endswith(("_FILE", "_DIR"))}
    page = (ROOT / "docs/reference/storage.rst").read_text()
    documented = set(re.findall(r"^``([\w.-]+)[^`]*``  ", page, re.MULTILINE))
    assert len(documented) > 20
    assert (named | documented) - {*COPIED, *GATHERED, *LEFT_OUT} == set()
    assert MACHINE_SETTINGS - {row.key for row in TABLE} == set()


def backup_with(*names, version=__version__):
    packer = Packer(0.0, lambda work: work())
    pieces = [*packer.first({"version": version})]
    for name in ("settings.json", "files/cluster.secret", *names):
        pieces += packer.add(Member.of(name, b'{"values": {"broker": "abc"}, "ports": {}}'))
    return b"".join([*pieces, *packer.last([])])


def test_a_backup_that_is_cut_or_changed_is_refused(tmp_path):
    path, whole = tmp_path / "backup", backup_with()
    path.write_bytes(whole)
    assert checked_backup(path).settings.values == {"broker": "abc"}
    edited = gzip.compress(gzip.decompress(whole).replace(b'"abc"', b'"abd"'))
    overwritten = whole[:300] + b"damage" + whole[306:]
    for content in (edited, overwritten, b"text", *(whole[:end] for end in range(len(whole)))):
        path.write_bytes(content)
        with pytest.raises(SettingsError, match=r"damaged.*Nothing was changed"):
            checked_backup(path)


@pytest.mark.parametrize("name", ["files/../x", "/x", "files/history/../../x", "files/cyme.toml"])
def test_a_backup_cannot_choose_where_it_writes(tmp_path, name):
    (tmp_path / "backup").write_bytes(backup_with(name))
    with pytest.raises(SettingsError, match="unknown part"):
        checked_backup(tmp_path / "backup")


@pytest.mark.parametrize("number", [1, 2])
def test_the_backup_of_a_later_cyme_is_refused(tmp_path, monkeypatch, number):
    with monkeypatch.context() as patch:
        patch.setattr("cyme.hosting.backups.packer.FORMAT", number)
        (tmp_path / "backup").write_bytes(backup_with(version="99.0.0"))
    with pytest.raises(SettingsError, match=r"needs Cyme 99\.0\.0"):
        checked_backup(tmp_path / "backup")


def header(name, size, kind=tarfile.REGTYPE):
    made = tarfile.TarInfo(name)
    made.size, made.type = size, kind
    return made.tobuf(tarfile.GNU_FORMAT)


@pytest.mark.parametrize(
    ("rest", "why"),
    [
        (header("files/history/0.sqlite", 2**40), "unpacks to more than the limit of 1,0"),
        (header("records/0", 2**28), "'records/0', which unpacks to more than the limit of 128"),
        (header("files/bundles/archives/0", 2**29 + 1), "more than the limit of 512 MiB"),
        (header("x", 2**28, tarfile.XHDTYPE), "a header beyond the limit of 16 MiB"),
    ],
    ids=["whole", "part", "code", "header"],
)
def test_a_huge_member_is_refused_before_it_is_read(tmp_path, monkeypatch, rest, why):
    monkeypatch.setattr(backup_format, "SPARE_BYTES", 2**30)
    first = gzip.decompress(backup_with())[:1024]
    (tmp_path / "backup").write_bytes(gzip.compress(first + rest))
    with pytest.raises(SettingsError, match=f"{why}.*Nothing was changed"):
        checked_backup(tmp_path / "backup")


def test_only_a_file_that_cyme_has_not_written_exceeds_the_ratio(tmp_path, monkeypatch):
    monkeypatch.setattr(backup_format, "SPARE_BYTES", 0)
    path, packer = tmp_path / "backup", Packer(0.0, lambda work: work())
    zeros = Member.of("files/history/0.sqlite", bytes(2**25))
    path.write_bytes(b"".join([*packer.first({}), *packer.add(zeros), *packer.last([])]))
    assert backup_format.read_backup(path)["warnings"] == []
    path.write_bytes(backup_with() + gzip.compress(bytes(2**25)))
    with pytest.raises(SettingsError, match="unpacks to more than the limit"):
        checked_backup(path)


@pytest.mark.parametrize(
    ("page", "why"), [(zlib.compress(bytes(2**25)), "16 MiB"), (b"x", "read")], ids=["huge", "bad"]
)
def test_a_bad_page_of_the_audit_record_is_refused(tmp_path, page, why):
    packer = Packer(0.0, lambda work: work())
    pieces = [*packer.first({}), *packer.add(Member.of("audit/0", page)), *packer.last([])]
    (tmp_path / "backup").write_bytes(b"".join(pieces))
    with pytest.raises(SettingsError, match=f"{why}. Nothing was changed"):
        checked_backup(tmp_path / "backup")


def test_a_backup_must_fit_on_the_disk(tmp_path):
    (tmp_path / "backup").write_bytes(backup_with())
    backup = checked_backup(tmp_path / "backup")
    backup.sizes = {"history/0.sqlite": 2**60}
    with pytest.raises(OSError, match="more than is free"):
        unpack_files(backup, tmp_path, "m1")
