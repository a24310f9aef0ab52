"""From an uploaded archive to a bundle, without the tools that resolve and build."""

import errno
from contextlib import nullcontext
from types import SimpleNamespace

import msgspec
import pytest
from gevent.event import Event
from msgspec import structs

from cyme.base.formats.archives import ARCHIVE_BYTES_MAX
from cyme.client.packing import packed
from cyme.errors import InvalidRequest, Overloaded, StorageFull, TooLarge
from cyme.hosting.shipping import use_cases
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.locks import Lock
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.resolving import NO_LOCK
from cyme.hosting.shipping.tools import Tools
from cyme.hosting.shipping.transfer import Transfers
from cyme.hosting.shipping.use_cases import RESOLUTIONS_MAX, Bundles, Resolution
from cyme.models.bundles import StepState
from cyme.models.requests.bundles import Choices
from cyme.values import replace
from tests.cli.dev.projects import write
from tests.controller.house import ADMIN
from tests.doubles import double, recorder

ARCHIVE, DIGEST = "a" * 16, "d" * 16
LOCK = structs.replace(NO_LOCK, file="uv.lock", python="3.12.1", build="make")
PLAIN = Resolution(state=StepState.DONE, branch="b1", bundle=ARCHIVE)


@pytest.fixture
def parts(monkeypatch, tmp_path):
    parts = SimpleNamespace(
        blobs=double(Blobs, path=tmp_path.joinpath, add=lambda _content: DIGEST),
        transfers=double(Transfers),
        resolver=recorder(use_cases.Resolver),
        lock=double(use_cases.Resolver).lock,
    )
    parts.lock.return_value = structs.replace(NO_LOCK)
    parts.resolver.return_value = double(
        use_cases.Resolver,
        lock=parts.lock,
        python_origin="",
        file_reason="",
        unused_files=(),
        warnings=(),
    )
    monkeypatch.setattr(use_cases, "Resolver", parts.resolver)
    return parts


@pytest.fixture
def bundles(shop, parts):
    directories = double(BundleDirectories)
    directories.of.return_value.tools.return_value = nullcontext(double(Tools))
    bundles = Bundles(shop.context, parts.blobs, parts.transfers, directories)
    yield bundles
    bundles.stop(5.0)


def make(bundles, app="shop", changes=None, **choices):
    return bundles.make(app, ARCHIVE, changes or {}, Choices(**choices), caller=ADMIN)


def test_an_upload_that_does_not_fit_is_refused(bundles, parts):
    with pytest.raises(TooLarge):
        bundles.upload(ARCHIVE, [b"x"], offset=0, size=ARCHIVE_BYTES_MAX + 1, caller=ADMIN)
    parts.blobs.append.side_effect = OSError(errno.ENOSPC, "No space")
    with pytest.raises(StorageFull, match="No space"):
        bundles.upload(ARCHIVE, [b"x"], offset=0, size=1, caller=ADMIN)


@pytest.mark.parametrize("received", [0, 5])
def test_an_archive_that_a_client_asks_about_is_kept_for_it(bundles, parts, received):
    parts.blobs.received.return_value = received
    bundles.received(ARCHIVE, caller=ADMIN)
    assert parts.blobs.reserve.called is bool(received)


@pytest.mark.parametrize("changes", [{}, {"python": "/usr/bin/python3"}])
def test_code_without_an_environment_is_its_own_bundle(bundles, parts, changes):
    assert make(bundles, "new-app", changes) == PLAIN
    parts.lock.assert_called_once_with(has_own_python=bool(changes))


@pytest.mark.parametrize(("python", "shown"), [("3.12.1", "3.12.1"), (">=3.11,<3.12", "3.11")])
def test_a_bundle_with_an_environment_names_its_lock(bundles, parts, python, shown):
    parts.lock.return_value = structs.replace(LOCK, python=python)
    assert make(bundles) == replace(
        PLAIN, bundle=f"{ARCHIVE}-{DIGEST}", file="uv.lock", python=shown, build="make"
    )


def test_a_broken_build_command_is_refused(bundles):
    with pytest.raises(InvalidRequest, match="build"):
        make(bundles, build="make 'all")


def test_a_bundle_builds_on_the_earlier_lock_or_warns_that_it_is_lost(
    shop, bundles, parts, tmp_path
):
    shop.admin.apps.put("blog", {"bundle": f"{ARCHIVE}-{DIGEST}"})
    (tmp_path / DIGEST).write_bytes(LOCK.encoded())
    assert (make(bundles, "blog"), parts.resolver.call_args.args[-1]) == (PLAIN, LOCK)
    parts.transfers.fetch.assert_called_once_with(DIGEST, patience_s=0)
    parts.transfers.fetch.side_effect = BuildFailed("Lost.")
    [warning] = make(bundles, "blog").warnings
    assert ("earlier bundle" in warning, parts.resolver.call_args.args[-1]) == (True, NO_LOCK)


@pytest.mark.parametrize(
    ("error", "log"), [(BuildFailed("No.", "log"), "log"), (OSError("No."), "")]
)
def test_a_failure_is_reported_and_not_remembered(bundles, parts, error, log):
    parts.lock.side_effect = [error, NO_LOCK]
    assert make(bundles) == Resolution(state=StepState.FAILED, branch="b1", detail="No.", log=log)
    assert make(bundles) == PLAIN


def test_equal_requests_share_a_resolution_and_too_many_others_are_refused(
    bundles, parts, monkeypatch
):
    monkeypatch.setattr(use_cases, "RESOLUTION_WAIT_S", 0.0)
    parts.lock.side_effect = lambda **_: Event().wait()
    for number in (*range(RESOLUTIONS_MAX), 0):
        assert make(bundles, requirements=f"{number}.txt").state is StepState.RUNNING
    with pytest.raises(Overloaded):
        make(bundles)


@pytest.mark.parametrize("patterns", [[], ["*.mo", "a,b.py"]])
def test_an_app_keeps_the_patterns_that_its_archive_was_packed_with(
    shop, bundles, parts, tmp_path, patterns
):
    source = write(tmp_path / "source", {"de.mo": "", "a,b.py": ""})
    with packed(source, include=patterns) as project:
        (tmp_path / ARCHIVE).write_bytes(project.archive.read_bytes())
    shop.admin.apps.put("blog", {"bundle": ARCHIVE})
    assert bundles.included("blog", caller=ADMIN) == patterns
    assert bundles.included("new-app", caller=ADMIN) == []
    parts.transfers.fetch.side_effect = BuildFailed("Lost.")
    assert bundles.included("blog", caller=ADMIN) is None


def test_a_lock_that_0_7_has_stored_is_read(tmp_path):
    fields = msgspec.to_builtins(LOCK) | {"is_beyond_0_4": True}
    fields["format"] += " with options"
    (tmp_path / "lock").write_bytes(msgspec.json.encode(fields))
    assert Lock.read(tmp_path / "lock") == LOCK
