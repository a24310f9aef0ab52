"""A digest covers an application's Python files, without those that belong to one machine."""

import pytest

from cyme.controller.application.code_digest import code_digest, package_digests
from cyme.models.application import Application


def digest_of(directory, **files):
    for name, text in {"shop/__init__.py": "", "shop/late/pdf.py": "A = 1", **files}.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    names = [each.name for each in directory.iterdir() if each.suffix == ".py" or each.is_dir()]
    packages = tuple((name.removesuffix(".py"), str(directory / name)) for name in names)
    return code_digest(package_digests(Application(packages=packages)))


@pytest.mark.parametrize(
    "name",
    ["shop/.env", "shop/db.toml", "local_settings.py", "shop/settings/local.py", "shop/secrets.py",
     "shop/settings_local.py", "shop/__pycache__/a.pyc", "shop/.git/hook.py",
     "shop/node_modules/x/a.py"],
)  # fmt: skip
def test_files_of_one_machine_do_not_count(tmp_path, name):
    assert digest_of(tmp_path / "one", **{name: "X = 1"}) == digest_of(tmp_path / "two")


def test_a_shared_file_behind_a_link_does_not_count(tmp_path):
    usual = digest_of(tmp_path / "one")
    (tmp_path / "shared.py").write_text("HOST = 'one'")
    (tmp_path / "one/shop/settings.py").symlink_to(tmp_path / "shared.py")
    assert digest_of(tmp_path / "one") == usual


@pytest.mark.parametrize("name", ["shop/late/pdf.py", "shop/locale.py", "tasks.py"])
def test_every_other_python_file_counts(tmp_path, name):
    assert digest_of(tmp_path / "one", **{name: "A = 2"}) != digest_of(tmp_path / "two")
