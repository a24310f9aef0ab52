"""Old bundles go, but neither what a task has written nor what a process runs in."""

import subprocess

import pytest

from cyme.controller.application.known import KnownApplications
from cyme.controller.use_cases import Context
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.locks import Lock
from cyme.hosting.shipping.loop import Builder
from cyme.hosting.shipping.tools import Tools
from cyme.hosting.shipping.transfer import Transfers
from cyme.interpreter.programs import Interpreter
from tests.doubles import double

BUNDLE, OTHER = "a" * 16, "b" * 16


@pytest.fixture
def directories(tmp_path):
    return BundleDirectories(tmp_path, double(Interpreter))


def build(directories, bundle=BUNDLE):
    unpacked = directories.root / "unpacked"
    (unpacked / "shop").mkdir(parents=True)
    (unpacked / "shop/tasks.py").write_text("code")
    (unpacked / "db").write_text("shipped")
    directories.build(
        bundle,
        double(Lock),
        None,
        double(Tools, unpack=lambda _: unpacked, as_owner=lambda work: work()),
    )
    return directories.root / bundle


def files_in(top):
    return {str(it.relative_to(top)): it.read_text() for it in top.rglob("*") if it.is_file()}


def test_a_bundle_with_only_new_bytecode_leaves_nothing(directories):
    cache = build(directories) / "shop/__pycache__"
    cache.mkdir()
    (cache / "tasks.pyc").touch()
    assert directories.remove(BUNDLE) is None
    assert files_in(directories.root) == {}


def test_new_and_changed_files_are_kept_at_each_removal(directories):
    kept = {}
    for text in ("first", "second"):
        code = build(directories)
        (code / "shop/invoice").write_text(text)
        (code / "db").write_text(text)
        kept[text] = directories.remove(BUNDLE)
    assert directories.names() == set()
    for text, place in kept.items():
        assert files_in(place) == {"shop/invoice": text, "db": text}


def test_a_removal_follows_no_link(directories, tmp_path):
    (tmp_path / "media").mkdir()
    (tmp_path / "media/photo").write_text("dear")
    (build(directories) / "media").symlink_to(tmp_path / "media")
    directories.remove(BUNDLE)
    assert files_in(tmp_path / "media") == {"photo": "dear"}


def test_a_bundle_that_no_record_names_stays_while_a_process_runs_in_it(directories):
    context = double(Context)
    context.records.apps.return_value = []
    context.records.instances_owned.return_value = []
    builder = Builder(
        context, double(Blobs), double(Transfers), directories, double(KnownApplications)
    )
    build(directories, OTHER)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, cwd=build(directories) / "shop"):
        builder.step()
        assert directories.names() == {BUNDLE}
    builder.step()
    assert directories.names() == set()
