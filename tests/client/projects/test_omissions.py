"""Which files a packed project seems to lack."""

import pytest

from cyme.client.omissions import lfs_pointers, needed_files, uncompiled_translations
from tests.client.test_packing import write

POINTER = "version https://git-lfs.github.com/spec/v1\noid sha256:00\n"
CODE = """
import local_settings
open("rates.csv")
open("debug.log")
app.config_from_object("celeryconfig")
print("scratch", "build.py")
"""


@pytest.mark.parametrize(
    ("files", "needed"),
    [
        (["local_settings.py", "celeryconfig.py"], ["celeryconfig.py", "local_settings.py"]),
        (["scratch.py", "notes.txt"], []),
        (["debug.log", "tests/uv.lock"], []),
        (["data/rates.csv", "data/notes.txt"], ["data/rates.csv"]),
        (["data/debug.log", "data/tmp/rates.csv"], []),
        (["dist/lib/local_settings.py", "dist/lib/uv.lock"], []),
    ],
)
def test_an_ignored_file_is_needed_if_the_code_names_it(tmp_path, files, needed):
    write(tmp_path, "uv.lock", *files)
    (tmp_path / "shop.py").write_text(CODE)
    ignored = {name.partition("/")[0] if name[:4] != "test" else name for name in files}
    assert list(needed_files(tmp_path, ["shop.py", "uv.lock"], sorted(ignored))) == needed


def test_a_translation_is_uncompiled_if_its_catalogue_is_nowhere():
    files = [f"{language}/LC_MESSAGES/shop.po" for language in ("de", "fr", "it", "tests/es")]
    files += ["fr/LC_MESSAGES/shop.mo", "de/LC_MESSAGES/README", "notes.po"]
    assert uncompiled_translations(files, ["it/LC_MESSAGES/shop.mo"]) == ["de/LC_MESSAGES/shop.po"]


@pytest.mark.parametrize(("rules", "pointers"), [(".gitattributes", ["model.bin"]), ("README", [])])
def test_pointers_are_found_in_a_project_that_uses_lfs(tmp_path, rules, pointers):
    (tmp_path / rules).write_text("*.bin filter=lfs")
    (tmp_path / "model.bin").write_text(POINTER)
    (tmp_path / "link").symlink_to("nowhere")
    assert lfs_pointers(tmp_path, [rules, "link", "model.bin"]) == pointers
