"""Archives and compressed data unpack only within their limits and their directory."""

import io
import zipfile
import zlib

import pytest

from cyme.base.formats import archives
from cyme.base.formats.archives import BadArchive, LimitedStream, TooMuch, is_inside, unpack
from cyme.base.formats.compressed import inflated


def zipped(directory, modes):
    with zipfile.ZipFile(directory / "project.zip", "w") as archive:
        for name, mode in modes.items():
            info = zipfile.ZipInfo(name)
            info.external_attr = mode << 16
            archive.writestr(info, "x")
    return directory / "project.zip"


def test_a_stream_does_not_skip_beyond_its_limit():
    with pytest.raises(TooMuch, match="more than the limit"):
        LimitedStream(io.BytesIO(b"x" * 20), 10).seek(11)


@pytest.mark.parametrize("target", ["{root}/tasks.py", "../project/tasks.py"])
def test_a_link_that_depends_on_the_place_of_its_directory_is_not_inside(tmp_path, target):
    root = tmp_path / "project"
    root.mkdir()
    (root / "link").symlink_to(target.format(root=root))
    assert not is_inside(root / "link", root)


@pytest.mark.parametrize(
    ("limit", "why"), [("ARCHIVE_BYTES_MAX", "is larger than"), ("FILES_MAX", "has more than")]
)
def test_a_zip_file_beyond_a_limit_gives_no_file(tmp_path, monkeypatch, limit, why):
    monkeypatch.setattr(archives, limit, 1)
    with pytest.raises(BadArchive, match=why):
        unpack(zipped(tmp_path, {"a": 0o644, "b": 0o644}), tmp_path / "out")
    assert list(tmp_path.glob("out/*")) == []


def test_files_get_plain_modes_and_an_environment_is_left_out(tmp_path):
    unpack(zipped(tmp_path, {"run": 0o4777, "data": 0o600, ".venv/x": 0o644}), tmp_path / "out")
    modes = {each.name: each.stat().st_mode & 0o7777 for each in tmp_path.glob("out/*")}
    assert modes == {"run": 0o755, "data": 0o644}


def test_compressed_data_that_is_cut_off_is_refused():
    with pytest.raises(ValueError, match="it is cut off"):
        inflated(zlib.compress(b"tasks")[:-2], 100)
