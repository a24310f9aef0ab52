"""The locks of other tools: when they are stale, and which requirements they become."""

import json
import subprocess

import pytest

from cyme.base.formats import archives
from cyme.client.packing import packed
from cyme.hosting.shipping.dependencies import offers
from cyme.hosting.shipping.dependencies.reading import absent_paths, staleness
from cyme.hosting.shipping.dependencies.values import Selection
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.uv_variables import of_version
from tests.hosting.shipping import test_dependencies
from tests.hosting.shipping.test_dependencies import older_poetry, write

read = test_dependencies.read

STANDARD = (
    '[project]\nname = "shop"\nrequires-python = ">=3.9"\ndependencies = ["Six==1.15.0"]\n'
    "[dependency-groups]\nLint = []\n"
)
WITH_EXTRA = f'{STANDARD}[project.optional-dependencies]\npdf = ["toml"]\n'
POETRY = '[tool.poetry.dependencies]\npython = "^3.9"\nSix = "1.15.0"\n'
PIPFILE = (
    '[[source]]\nname = "own"\nurl = "http://127.0.0.1:22001"\nverify_ssl = false\n'
    '[packages]\nSix = "==1.15.0"\n'
)
#: These versions of the tools have written these hashes.
HASHES = {
    "poetry 1.8": (POETRY, "287a7647dbcbe8a4afcbbbbece19e76c61073637b09076a48ffd87d36c9463b4"),
    "poetry 2.0": (WITH_EXTRA, "bd3fbc21eda504b21d8a64e871d8b8cb822130f67de9415f49954aefe43ad657"),
    "poetry 2.5": (STANDARD, "471c15c5869181230c3398722a8796d70a3ddee7ff7b7cd2e9bd0bb47181e121"),
    "pdm 2.8": (STANDARD, "5b303aaf68a933774c9a1a1004b4d15285f0599a120932178879774ec4d04de6"),
    "pdm 2.29": (STANDARD, "415bf0595ea5276cc29d2a7478469ee03d9692e280f1e2f0eeac1293f7d415fe"),
    "Pipfile 2023": (PIPFILE, "f4f86a9fd34611e10150acbe2ff6390043db93ac5f3739b3ed35d7f0139635e2"),
    "Pipfile 2026": (PIPFILE, "992d211ef9a6a39866fa3914aaa7384d265872dd3a1388c5d451a4947cc33de5"),
}


@pytest.mark.parametrize("version", HASHES)
def test_a_lock_is_stale_only_after_a_change(tmp_path, version):
    (project, digest), tool = HASHES[version], version.split()[0]
    lock = {
        "poetry": f'metadata.content-hash = "{digest}"',
        "pdm": f'metadata.content_hash = "sha256:{digest}"',
        "Pipfile": json.dumps({"_meta": {"hash": {"sha256": digest}}}),
    }[tool]
    manifest = "Pipfile" if tool == "Pipfile" else "pyproject.toml"
    for text in (project, project.replace("1.15", "1.16")):
        write(tmp_path, {manifest: text, f"{tool}.lock": lock}, "utf-16")
        stale = staleness(tmp_path / f"{tool}.lock", Selection(python="3.11.7"))
        assert bool(stale) is (text != project)


@pytest.mark.parametrize("version", ["1.15.0", "1.16.0"])
def test_a_pylock_must_satisfy_the_project(tmp_path, version):
    lock = f'[[packages]]\nname = "six"\nversion = "{version}"'
    write(tmp_path, {"pyproject.toml": STANDARD, "pylock.toml": lock})
    stale = staleness(tmp_path / "pylock.toml", Selection(python="3.11.7"))
    assert bool(stale) is (version != "1.15.0")


def entry(name, more="", version="1"):
    return f'[[package]]\nname = "{name}"\nversion = "{version}"\n{more}\n'


@pytest.mark.parametrize(("python", "pin"), [("3.9.1", "a==1"), ("3.12.0", "a==2")])
def test_of_several_versions_that_of_the_python_counts(read, python, pin):
    main = 'b = "*"\na = [{version = "^1", python = "~3.9"}, {version = "2", python = "^3.10"}]'
    files = older_poetry(main, a="", b='a = "*"')
    files["poetry.lock"] += entry("a", version="2")
    assert read(files, python=python).requirements[0].split()[0] == pin


@pytest.mark.parametrize("has_groups", [True, False])
def test_pdm_gives_the_selected_packages(read, has_groups):
    lock = 'metadata.groups = ["default", "pdf"]\n'
    lock += entry("six", 'groups = ["default"]' * has_groups)
    lock += entry("toml", 'groups = ["pdf"]' * has_groups)
    assert read({"pyproject.toml": WITH_EXTRA, "pdm.lock": lock}).requirements == ["six==1"]
    assert read({}, extras=("pdf",)).requirements == ["six==1", "toml==1"]
    with pytest.raises(BuildFailed, match=r"lacks lint.*pdm lock"):
        read({}, groups=("lint",))


GIT = "git@example.org:a.git"
SOURCES = {
    "poetry.lock": entry(
        "a",
        f'groups = ["main"]\nsource = {{type = "git", url = "{GIT}", resolved_reference = "1f"}}',
    )
    + entry("b", 'groups = ["main"]\ndevelop = true\nsource = {type = "directory", url = "b"}'),
    "pdm.lock": entry("a", f'groups = ["default"]\ngit = "{GIT}"\nrevision = "1f"')
    + entry("b", 'groups = ["default"]\neditable = true\nurl = "file:///${PROJECT_ROOT}/b"'),
    "Pipfile.lock": json.dumps(
        {
            "_meta": {},
            "default": {"a": {"git": GIT, "ref": "1f"}, "b": {"file": "b", "editable": True}},
        }
    ),
}


@pytest.mark.parametrize("file", SOURCES)
def test_packages_from_git_and_from_a_path(read, tmp_path, file):
    it = read({file: SOURCES[file]})
    assert it.requirements == ["a @ git+ssh://git@example.org/a.git@1f", "-e ./b"]
    assert absent_paths(tmp_path, it) == ["./b"]


@pytest.mark.parametrize(
    ("module", "words"),
    [
        ("PIL", "extra pdf has pillow"),
        ("debug_toolbar", "group dev has django-debug-toolbar"),
        ("other", "without --extra pdf and --group dev"),
    ],
)
def test_the_advice_for_a_missing_module(module, words):
    extras, groups = {"pdf": ["pillow"]}, {"dev": ["django-debug-toolbar", "pillow"]}
    assert words in offers.advice(f"No module named '{module}'", extras, groups)


@pytest.mark.processes
def test_a_version_from_git_travels_in_the_archive(tmp_path):
    write(tmp_path / "shop", {"pyproject.toml": '[tool.pdm.version]\nsource = "scm"'})
    git = "git", "-C", tmp_path / "shop", "-c", "user.name=a", "-c", "user.email=a@example.org"
    for words in ("init -q", "add .", "commit -qm a", "tag v1.2", "commit --allow-empty -qm b"):
        subprocess.run([*git, *words.split()], check=True)
    with packed(tmp_path / "shop") as project:
        archives.unpack(project.archive, tmp_path / "code")
    version = f"1.3.dev1+g{project.commit[:7]}"
    assert of_version(tmp_path / "code") == {"PDM_BUILD_SCM_VERSION": version}


def test_the_advice_for_celery_names_the_extra_of_the_driver_too():
    extras = {"jobs": ["celery"], "redis": ["redis"]}
    assert "--extra jobs, and --extra redis" in offers.advice(
        "No module named 'celery'", extras, {}
    )


@pytest.mark.parametrize("module", ["shop.py", "other.py"])
def test_poetry_is_known_by_its_build_backend(read, module):
    project = f'{STANDARD}[build-system]\nbuild-backend = "poetry.core.masonry.api"'
    found = read({"pyproject.toml": project, module: ""})
    assert (found.requirements, found.installs_itself) == ([], module == "shop.py")


def test_only_an_older_setuptools_has_pkg_resources():
    assert "'setuptools<81'" in offers.advice("No module named 'pkg_resources'", {}, {})
