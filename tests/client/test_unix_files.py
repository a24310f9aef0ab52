"""A project from Windows is packed as it would be on Linux."""

import shutil
import tarfile

import pytest

from cyme.base.runtime import windows
from cyme.client.packing import packed
from tests.client.test_packing import git, pack


def members(source):
    with packed(source) as project, tarfile.open(project.archive) as tar:
        return {each.name: (each.mode, tar.extractfile(each).read()) for each in tar}


@pytest.mark.processes
@pytest.mark.parametrize("is_windows", [True, False], ids=["windows", "wsl"])
def test_a_checkout_has_the_bits_links_and_line_ends_of_git(tmp_path, monkeypatch, is_windows):
    linux, laptop = tmp_path / "linux", tmp_path / "laptop"
    (linux / "bin").mkdir(parents=True)
    for name, content in {
        ".gitattributes": b"*.bat eol=crlf\n",
        "bin/run me": b"echo one\n",
        "bin/sourced": b"#!/bin/sh\nA=1\n",
        "committed.csv": b"a\r\nb\r\n",
        "make.bat": b"rem\r\n",
        "picture": b"\0\r\n",
    }.items():
        (linux / name).write_bytes(content)
    (linux / "bin/run me").chmod(0o755)
    (linux / "run").symlink_to("bin/run me")
    for arguments in ("init", "add .", "commit -m first"):
        git(linux, *arguments.split())
    git(tmp_path, "clone", "-c", "core.autocrlf=true", "-c", "core.symlinks=false", linux, laptop)
    git(laptop, "config", "core.fileMode", "false")
    (laptop / "bin/run me").chmod(0o644)
    assert (laptop / "bin/run me").read_bytes() == b"echo one\r\n"
    digests = pack(linux).digest, pack(linux / "bin").digest
    monkeypatch.setattr(windows, "IS_WINDOWS", is_windows)
    assert (pack(laptop).digest, pack(laptop / "bin").digest) == digests


def test_without_git_only_windows_guesses_the_scripts(tmp_path, monkeypatch):
    files = {"run": b"#!/bin/sh\r\nid\r\n", "app.pyz": b"#!py\r\n\0\r\n", "a.csv": b"a\r\n"}
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    assert members(tmp_path) == {name: (0o644, content) for name, content in files.items()}
    monkeypatch.setattr(windows, "IS_WINDOWS", True)
    assert members(tmp_path) == {
        "run": (0o755, b"#!/bin/sh\nid\n"),
        "app.pyz": (0o755, files["app.pyz"]),
        "a.csv": (0o644, files["a.csv"]),
    }


def test_an_archive_keeps_its_bits_on_windows(tmp_path, monkeypatch):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/tool").touch(0o700)
    monkeypatch.setattr(windows, "IS_WINDOWS", True)
    archive = shutil.make_archive(tmp_path / "shop", "gztar", tmp_path / "shop")
    assert members(archive) == {"tool": (0o755, b"")}
