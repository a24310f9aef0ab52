"""Which files are packed, by the patterns of ``include``, the limits and the answers of git."""

import subprocess
import tarfile
from types import SimpleNamespace

import pytest

from cyme.base.formats import archives
from cyme.client.errors import InvalidRequest
from cyme.client.git_versions import archival_files
from cyme.client.packing import packed
from tests.client.test_packing import pack, write

ANSWERS = {"log": "c0ffee c0f 2026-01-01", "describe": "v1-0-gc0f", "rev-parse": "c0ffee"}


@pytest.fixture
def git(tmp_path, monkeypatch):
    """A checkout whose git prints ``answers``, by the first or by the last word of a command."""
    git = SimpleNamespace(answers=dict(ANSWERS), status=0)

    def run(command, **_options):
        printed = git.answers.get(command[-1], git.answers.get(command[3], ""))
        return subprocess.CompletedProcess(command, git.status, printed.encode(), b"it is odd\n")

    (tmp_path / ".git").mkdir()
    monkeypatch.setattr(subprocess, "run", run)
    return git


def test_a_project_without_files_is_refused(tmp_path):
    with pytest.raises(InvalidRequest, match="has no files to ship"):
        pack(write(tmp_path, ".env"))


@pytest.mark.parametrize(
    ("pattern", "end"),
    [
        ("*.csv", r"shop\.$"),
        ("../outside.txt", r"shop\.$"),
        ("*.js", r"shop\.$"),
        (".env", "files of variables and environments stay here"),
    ],
)
def test_a_pattern_that_adds_no_file_is_refused(tmp_path, pattern, end):
    write(tmp_path, "outside.txt", "shop/a.py", "shop/.env", "shop/node_modules/a.js")
    with pytest.raises(InvalidRequest, match=end), packed(tmp_path / "shop", include=[pattern]):
        pass


def test_a_pattern_that_may_be_gone_is_noted(tmp_path):
    with packed(write(tmp_path, "a.py"), include=["*.py", "*.csv"], may_be_gone=True) as project:
        assert project.unmatched == ("*.csv",)


@pytest.mark.parametrize(
    ("limit", "most", "text"),
    [("FILES_MAX", 1, "limit of 1 files"), ("ARCHIVE_BYTES_MAX", 100, "larger than the limit")],
)
def test_a_project_beyond_a_limit_is_refused(tmp_path, monkeypatch, limit, most, text):
    monkeypatch.setattr(archives, limit, most)
    with pytest.raises(InvalidRequest, match=text):
        pack(write(tmp_path, "a.py", "b.py"))


def test_the_litter_of_macos_does_not_hide_the_directory_around_a_project(tmp_path):
    write(tmp_path, "in/shop-1.2/a.py", "in/__MACOSX/a")
    with tarfile.open(tmp_path / "shop.tar", "w") as tar:
        for each in (tmp_path / "in").iterdir():
            tar.add(each, each.name)
    assert pack(tmp_path / "shop.tar").files == ("a.py",)


def test_an_earlier_list_of_patterns_is_replaced(tmp_path):
    write(tmp_path, "a.py", archives.INCLUDED)
    with packed(tmp_path, include=["a.py"]) as project, tarfile.open(project.archive) as tar:
        assert tar.getnames() == [archives.INCLUDED, "a.py"]
        assert tar.extractfile(archives.INCLUDED).read() == b'["a.py"]'


def test_a_checkout_has_the_files_that_git_lists(tmp_path, git):
    git.answers["--exclude-standard"] = "a.py\0"
    project = pack(write(tmp_path, "a.py", "ignored.txt"))
    assert (project.files, project.commit) == (("a.py",), "c0ffee")


def test_nothing_is_packed_if_git_cannot_read_the_checkout(tmp_path, git):
    git.status = 128
    with pytest.raises(InvalidRequest, match=r"git cannot read .*: it is odd"):
        pack(write(tmp_path, "a.py"))


@pytest.mark.parametrize(("autocrlf", "content"), [("true", b"a\n"), ("false", b"a\r\n")])
def test_only_the_line_ends_that_git_has_added_are_removed(tmp_path, git, autocrlf, content):
    (tmp_path / "a.py").write_bytes(b"a\r\n")
    git.answers |= {
        "--exclude-standard": "a.py\0",
        "--eol": "100644 00 0\ti/lf w/crlf attr/\ta.py\0",
        "core.autocrlf": autocrlf,
    }
    with packed(tmp_path) as project, tarfile.open(project.archive) as tar:
        assert tar.extractfile("a.py").read() == content


def test_the_version_of_git_lies_beside_a_manifest_and_at_the_top(tmp_path):
    files = ["apps/shop/pyproject.toml", "docs/notes.txt"]
    write(tmp_path, ".git/HEAD", *files)
    for name in files:
        (tmp_path / name).write_text("[tool.setuptools_scm]")
    made = archival_files(tmp_path, files, lambda _directory, command, *_: ANSWERS[command])
    assert {name.rpartition("/")[0] for name in made} == {"", "apps/shop"}
    assert b"describe-name: v1-0-gc0f" in made[archives.GIT_ARCHIVAL]
