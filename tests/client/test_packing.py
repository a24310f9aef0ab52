"""Which files of a project are shipped, and which archives are refused."""

import gzip
import io
import os
import shutil
import subprocess
import tarfile
import tracemalloc
import zipfile

import pytest

from cyme.base.formats import archives
from cyme.cli.exits import BadUsage
from cyme.cli.parameters import parameters_with_files
from cyme.client.errors import InvalidRequest
from cyme.client.packing import packed

FILES = (".env.example", "run me.sh", "shop/größe.py")


def write(root, *names):
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(name)
    return root


def pack(source):
    with packed(source) as project:
        return project


def git(root, *arguments):
    person = ("-c", "user.name=Ann", "-c", "user.email=ann@example.com")
    return subprocess.check_output(["git", "-C", root, *person, *arguments], text=True).strip()


def test_environments_and_secrets_stay_behind(tmp_path):
    write(tmp_path, *FILES, ".env", "shop/.env.prod", "py/pyvenv.cfg", "shop/__pycache__/a.pyc")
    project = pack(tmp_path)
    assert (project.files, project.left_out) == (FILES, (".env", "py", "shop/.env.prod"))


@pytest.mark.processes
def test_a_checkout_ships_what_git_does_not_ignore(tmp_path):
    write(tmp_path, *FILES, "gone.py", "dist/built.py")
    (tmp_path / ".gitignore").write_text("dist/\n")
    for arguments in ("init", "add .", "commit -m first"):
        git(tmp_path, *arguments.split())
    project = pack(tmp_path)
    assert (project.commit, project.has_changes) == (git(tmp_path, "rev-parse", "HEAD"), False)
    (tmp_path / "gone.py").rename(tmp_path / "new.py")
    project = pack(tmp_path)
    assert (set(project.files), project.has_changes) == ({*FILES, ".gitignore", "new.py"}, True)
    assert pack(tmp_path / "shop").files == ("größe.py",)
    assert pack(tmp_path / "dist").files == ("built.py",)


@pytest.mark.parametrize("kind", ["zip", "gztar", "xztar"])
def test_the_same_files_give_the_same_digest(tmp_path, kind):
    root = write(tmp_path / "shop-1.2", *FILES)
    (root / "run me.sh").chmod(0o700)
    digest = pack(root).digest
    os.utime(root / FILES[0], (1e9, 1e9))
    assert pack(shutil.make_archive(tmp_path / "a", kind, tmp_path, root.name)).digest == digest
    (root / "run me.sh").chmod(0o600)
    assert pack(root).digest != digest


def test_a_link_must_stay_in_the_project(tmp_path):
    root = write(tmp_path / "shop", *FILES)
    (root / "alias").symlink_to("shop")
    with packed(root) as project:
        archives.unpack(project.archive, tmp_path / "copy")
    assert (tmp_path / "copy/alias/größe.py").read_text() == "shop/größe.py"
    (root / "media").symlink_to(tmp_path)
    with pytest.raises(InvalidRequest, match="The link media leads out"):
        pack(root)


FILE, LINK, HARD = tarfile.REGTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE


@pytest.mark.parametrize(
    ("members", "why"),
    [
        ([("../out", FILE, "")], "leads out"),
        ([("{room}/out", FILE, "")], "leads out"),
        ([("a", LINK, "..")], "leads out"),
        ([("a", LINK, "."), ("b", LINK, "a/..")], "leads out"),
        ([("a", LINK, ".."), ("a/out", FILE, "")], "two different things"),
        ([("a", LINK, ".."), ("a/out", LINK, "b")], "two different things"),
        ([("a", LINK, "../out"), ("a", FILE, "")], "two different things"),
        ([("a", HARD, "../a.tar")], "damaged"),
        ([("a", tarfile.FIFOTYPE, "")], "neither a file"),
        ([(name, FILE, "") for name in "abcd"], "limit of 3 files"),
    ],
)
def test_a_bad_archive_writes_nothing_outside(tmp_path, monkeypatch, members, why):
    monkeypatch.setattr(archives, "FILES_MAX", 3)
    with tarfile.open(tmp_path / "a.tar", "w") as tar:
        for name, kind, link in members:
            member = tarfile.TarInfo(name.format(room=tmp_path))
            member.type, member.linkname = kind, link
            tar.addfile(member, io.BytesIO())
    with pytest.raises(archives.BadArchive, match=why):
        archives.unpack(tmp_path / "a.tar", tmp_path / "code")
    assert sorted(each.name for each in tmp_path.iterdir()) == ["a.tar", "code"]


def test_a_huge_file_is_refused_before_it_is_read(tmp_path):
    member = tarfile.TarInfo("huge")
    member.size = 2 * archives.UNPACKED_BYTES_MAX
    (tmp_path / "a.tar").write_bytes(member.tobuf())
    with pytest.raises(InvalidRequest, match="limit of 1024 MiB"):
        pack(tmp_path / "a.tar")
    os.truncate(tmp_path / "a.tar", member.size)
    with pytest.raises(InvalidRequest, match="limit of 512 MiB"):
        pack(tmp_path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_of_variables_adds_to_those_of_the_app(tmp_path, encoding):
    path = tmp_path / ".env"
    lines = ("export A = two words # why", "B=${A}/x", "C='${A}'", 'D="1\r\n2"', "E=file")
    path.write_bytes("\r\n".join(lines).encode(encoding))
    changes = parameters_with_files(
        ["env.E=word"], {"env": {"A": "old", "F": "kept"}}, [str(path)], print
    )
    assert changes["env"] == {
        "A": "two words", "B": "two words/x", "C": "${A}", "D": "1\n2", "E": "word", "F": "kept",
    }  # fmt: skip
    path.write_text("A=1\nB='hush")
    with pytest.raises(BadUsage, match=r"line 2: it must be NAME=value\.$"):
        parameters_with_files([], {}, [str(path)], print)


@pytest.mark.parametrize("kind", [tarfile.XHDTYPE, tarfile.GNUTYPE_LONGNAME])
def test_a_huge_header_is_refused_before_it_is_read(tmp_path, kind):
    header = tarfile.TarInfo("x")
    header.type, header.size = kind, 2**32
    (tmp_path / "a.tgz").write_bytes(gzip.compress(header.tobuf(tarfile.GNU_FORMAT)))
    with pytest.raises(InvalidRequest, match="has a header beyond the limit of 16 MiB"):
        pack(tmp_path / "a.tgz")


def test_headers_count_towards_a_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(archives, "UNPACKED_BYTES_MAX", 0)
    monkeypatch.setattr(archives, "HEADERS_BYTES_MAX", archives.MIB)
    with tarfile.open(tmp_path / "a.tgz", "w:gz") as tar:
        for number in range(20):
            member = tarfile.TarInfo(str(number))
            member.pax_headers = {"comment": "x" * 100_000}
            tar.addfile(member)
    with pytest.raises(InvalidRequest, match="unpacks to more than the limit of 1 MiB"):
        pack(tmp_path / "a.tgz")


def test_bzip2_in_a_zip_file_unpacks_to_no_more_than_it_states(tmp_path):
    for name, stated in (("true", 2**24), ("false", 10)):
        with zipfile.ZipFile(tmp_path / f"{name}.zip", "w", zipfile.ZIP_BZIP2) as zipped:
            zipped.writestr("data", bytes(2**24))
            zipped.getinfo("data").file_size = stated
    tracemalloc.start()
    try:
        archives.unpack(tmp_path / "true.zip", tmp_path / "true")
        with pytest.raises(archives.BadArchive, match="more than the archive states"):
            archives.unpack(tmp_path / "false.zip", tmp_path / "false")
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (tmp_path / "true/data").read_bytes() == bytes(2**24)
    assert peak < 2**24
