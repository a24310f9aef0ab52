import pytest

from cyme.cli.project.options import DeployOptions
from cyme.cli.project.packing import warnings_on
from cyme.client.errors import InvalidRequest
from tests.cli.dev.projects import write
from tests.client.test_packing import git

pytestmark = pytest.mark.processes

MO, PO = "locale/de/LC_MESSAGES/shop.mo", "locale/de/LC_MESSAGES/shop.po"
CODE = "from local_settings import *\nopen('etc/rates.json'), open('db.sqlite3'), open('.env')"
IGNORED = "*.mo local_*.py etc lib build node_modules uv.lock *.sqlite3 .env"


@pytest.fixture
def root(tmp_path):
    names = (
        f"{MO} {PO} local_settings.py local_try.py etc/rates.json etc/other.json shop/lib/tax.py "
        "build/lib/shop/__init__.py node_modules/a/a.mo uv.lock db.sqlite3 .env"
    )
    write(tmp_path, dict.fromkeys(names.split(), ""))
    git(tmp_path, "init")
    return write(tmp_path, {"shop/__init__.py": CODE, ".gitignore": IGNORED.replace(" ", "\n")})


def pack(source, *include, **app):
    with DeployOptions(source=str(source), include=include).packed(app) as project:
        return project


def test_the_files_that_look_needed_are_named_until_they_are_included(root):
    plain = pack(root)
    assert plain.needed == ("etc/rates.json", "local_settings.py", MO, "shop/lib", "uv.lock")
    assert "--include '*.mo'" in next(warnings_on(plain, None))
    more = pack(root, "*.mo", "etc/r*", "./shop/lib/")
    assert {*more.files} - {*plain.files} == {MO, "etc/rates.json", "shop/lib/tax.py"}
    assert more.needed == ("local_settings.py", "uv.lock")


@pytest.mark.parametrize("pattern", ["*.missing", ".env", "..", "/", "a**/b"])
def test_a_pattern_that_ships_nothing_is_refused(root, pattern):
    with pytest.raises(InvalidRequest, match="include"):
        pack(root, pattern)


def test_a_file_is_untracked_until_git_or_a_pattern_names_it(root):
    assert pack(root, "*.mo").untracked == (), "git tracks nothing"
    git(root, "add", ".")
    write(root, {"deploy.pem": "key", "dumps/shop.sql": "rows", "vendor/tax.py": ""})
    git(root / "vendor", "init")
    assert pack(root).untracked == ("deploy.pem", "dumps/shop.sql", "vendor/tax.py")
    assert pack(root, "dumps", "*.pem", "*.mo").untracked == ("vendor/tax.py",)


def test_what_a_fresh_clone_lacks_is_named(root):
    (root / MO).unlink()
    git(root, "update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},vendor/tax")
    pointer = "version https://git-lfs.example/spec/v1\noid sha256:00\n"
    write(root, {".gitattributes": "*.bin filter=lfs", "model.bin": pointer})
    write(root, {"shop/pyproject.toml": "[tool.cyme]"})
    text = " ".join(warnings_on(pack(root), None))
    for name in (PO, "vendor/tax", "model.bin", "shop/pyproject.toml"):
        assert name in text


@pytest.mark.parametrize(("script", "is_named"), [("import django", True), ("import flask", False)])
def test_only_a_project_of_django_is_told_its_command_for_translations(root, script, is_named):
    (root / MO).unlink()
    write(root, {"manage.py": script})
    assert ("compilemessages" in " ".join(warnings_on(pack(root), None))) == is_named


def test_a_member_brings_its_workspace_unless_the_app_runs_it_alone(tmp_path):
    table = "[tool.uv.workspace]\nmembers = ['.', 'apps/*']\nexclude = ['apps/old']"
    write(tmp_path, {"pyproject.toml": table, "apps/old/pyproject.toml": ""})
    shop = write(tmp_path / "apps/shop", {"pyproject.toml": ""})
    assert (pack(shop).root, pack(shop).member) == (tmp_path, "apps/shop")
    assert pack(shop, bundle="a", workdir="/bundle/apps/shop/src").root == tmp_path
    assert pack(shop, bundle="a").root == shop
    assert not pack(tmp_path / "apps/old").member


@pytest.mark.parametrize(
    ("file", "text", "named"),
    [
        ("etc/jwt.pem", "", "etc/jwt.pem"),
        ("shop/lib/keys/jwt.pem", "", "shop/lib"),
        ("etc/secrets.yaml", "", "etc/secrets.yaml"),
        ("etc/push.json", '{"a": "-----BEGIN PRIVATE KEY-----"}', "etc/push.json"),
        ("etc/push.json", '{"a": 1, "apiKey": "hush"}', "etc/push.json"),
        ("etc/shop.ini", "[db]\npassword = hush\n", "etc/shop.ini"),
        ("local_settings.py", "SECRET_KEY = 'hush'", "local_settings.py"),
        ("local_settings.py", "DB = 'postgres://shop:hush@db/shop'", "local_settings.py"),
    ],
)
def test_a_secret_is_not_offered_for_shipping(root, file, text, named):
    write(root, {file: text, "shop/keys.py": f"open('{file}')"})
    others, secrets = warnings_on(pack(root), None)
    assert named not in others
    assert f"secrets, so they are not shipped: {named}." in secrets
    assert "hush" not in secrets


@pytest.mark.parametrize(
    "text",
    [
        "SECRET_KEY = os.environ['KEY']",
        "PASSWORD = ''",
        "PASSWORD = '${PASSWORD}'",
        "TOKEN_URL = 'https://shop/token'",
        "token = other",
    ],
)
def test_settings_without_a_secret_are_offered(root, text):
    write(root, {"local_settings.py": text})
    (warning,) = warnings_on(pack(root), None)
    assert "local_settings.py" in warning


def test_a_package_in_a_lock_is_no_secret(root):
    write(root, {"uv.lock": 'tiktoken = ">=0.7"'})
    (warning,) = warnings_on(pack(root), None)
    assert "uv.lock" in warning


def test_a_kept_pattern_without_a_file_is_a_warning_and_a_given_one_an_error(root):
    with DeployOptions(source=str(root)).packed({}, ("gone.json", "*.mo")) as project:
        assert MO in project.files
        assert any("--include gone.json" in each for each in warnings_on(project, None))
    with pytest.raises(InvalidRequest, match="matches no file"):
        pack(root, "gone.json")
