"""A bundle appears whole or not at all, and only what a task has written outlasts it."""

import shutil

import psutil
import pytest

from cyme.hosting.shipping import directories as module
from cyme.hosting.shipping.dependencies.values import Format
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.resolving import NO_LOCK
from cyme.models.records import WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.values import replace
from tests.hosting.shipping.projects.workshop import PINS
from tests.hosting.shipping.test_dependencies import write

BUNDLE, TWIN = (f"{each * 16}-{'c' * 16}" for each in "ab")
LOCK = replace(
    NO_LOCK, file="requirements.txt", format=Format.REQUIREMENTS, python="3.11", pins=PINS
)


@pytest.fixture
def directories(tmp_path, workshop):
    return module.BundleDirectories(tmp_path, workshop.interpreter)


@pytest.fixture
def build(directories, workshop):
    write(workshop.code, {"requirements.txt": "celery"})

    def build(bundle=BUNDLE, **changes):
        with directories.tools(WorkerSpec()) as tools:
            directories.build(bundle, workshop.code, replace(LOCK, **changes), tools)
        return directories.root / bundle

    return build


def test_the_code_and_then_the_environment_are_flushed_before_they_appear(
    build, directories, workshop
):
    at_flushes = []

    def note(call):
        if call.words[0] == "sync":
            at_flushes.append((directories.names(), directories.is_ready(BUNDLE)))

    workshop.on_call = note
    build()
    assert at_flushes == [(set(), False), ({BUNDLE}, False)]
    assert directories.is_ready(BUNDLE)


@pytest.mark.parametrize(("command", "links"), [("", 1), ("make assets", 0)])
def test_an_environment_is_shared_only_with_a_bundle_without_a_command(
    build, workshop, command, links
):
    build(TWIN, build=command)
    build(BUNDLE, build=command)
    assert len(workshop.calls_of("linking")) == links
    modes = {each.env.get("UV_LINK_MODE") for each in workshop.calls_of("installing")}
    assert modes == {"copy" if command else None}


def test_what_a_failed_command_has_left_is_no_data_and_is_gone_at_the_next_try(
    build, directories, workshop
):
    half = directories.root / BUNDLE / "half.css"

    def fail(call):
        if "make" in call.words:
            half.touch()
            raise BuildFailed("make has failed")

    workshop.on_call = fail
    with pytest.raises(BuildFailed, match="make has failed"):
        build(build="make")
    assert (directories.is_ready(BUNDLE), directories.written_in(BUNDLE)) == (False, [])
    workshop.on_call = lambda _: None
    build(build="make")
    assert (directories.is_ready(BUNDLE), half.exists()) == (True, False)


def test_the_file_of_a_task_stays_data_when_the_environment_is_built_again(build, directories):
    code = build(has_local=True)
    write(code, {"uploads/photo": "dear"})
    shutil.rmtree(code / ".venv")
    build(has_local=True)
    assert directories.written_in(BUNDLE) == ["uploads/photo"]


def test_a_removal_that_is_cut_short_leaves_no_part_of_the_bundle(build, directories, monkeypatch):
    def unlink(*_):
        raise OSError("The disk has failed")

    build()
    with monkeypatch.context() as patch:
        patch.setattr(module.Path, "unlink", unlink)
        with pytest.raises(OSError, match="has failed"):
            directories.remove(BUNDLE)
    assert directories.names() == set()


def test_a_process_of_another_branch_keeps_no_bundle_here(directories, monkeypatch):
    places = {1: f"{directories.root.resolve()}/{BUNDLE}/api", 2: f"/srv/other/bundles/{TWIN}"}
    monkeypatch.setattr(psutil, "pids", places.keys)
    monkeypatch.setattr(module, "location_of_worker", lambda pid: CodeLocation(workdir=places[pid]))
    assert directories.in_use() == {BUNDLE}


def test_the_cache_is_emptied_only_for_files_that_no_environment_shares(
    directories, tmp_path, monkeypatch
):
    monkeypatch.setattr(module, "CACHE_BYTES_MAX", 3)
    write(directories.root, {"cache/celery.py": "code"})
    cached = directories.root / "cache/celery.py"
    (tmp_path / "installed.py").hardlink_to(cached)
    directories.bound_cache()
    assert cached.exists()
    (tmp_path / "installed.py").unlink()
    directories.bound_cache()
    assert not cached.exists()
