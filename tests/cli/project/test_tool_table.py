import shutil

import pytest

from cyme.cli.exits import BadUsage
from cyme.cli.project import options as options_module
from cyme.cli.project.options import deploy_options
from cyme.errors import InvalidRequest

TABLE = """
[tool.cyme]
celery_app = "shop"
extra = "redis"
include = ["*.mo"]
before = "python manage.py migrate"
watch = "2m"

[tool.cyme.apps.staging]
extras = []
env-file = "staging.env"
"""


@pytest.fixture
def read(tmp_path):
    def options(text, *words, app="shop", encoding="utf-8", **flags):
        (tmp_path / "pyproject.toml").write_text(text, encoding=encoding)
        return deploy_options(app, str(tmp_path), words, flags)

    return options


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_table_has_the_defaults(read, encoding):
    options = read(TABLE, encoding=encoding)
    assert options.choices == {"upgrade": False, "extras": ("redis",)}
    assert options.rollout == {"before": "python manage.py migrate", "watch": 120}
    assert (options.words, options.origin("include")) == (("celery_app=shop",), "[tool.cyme]")
    assert "--extra redis --include '*.mo'" in options.remembered[0]


def test_the_command_line_replaces_and_clears(read):
    options = read(TABLE, "worker_command=run", extras=("a,b", "c"), include=("",), before="")
    assert (options.extras, options.include, options.before) == (("a", "b", "c"), (), None)
    assert (options.words, options.origin("extras")) == (("worker_command=run",), "--extra")


def test_an_app_has_its_own_table_and_its_file_must_exist(read, tmp_path):
    with pytest.raises(BadUsage, match="--env-file ''"):
        read(TABLE, app="staging")
    (tmp_path / "staging.env").touch()
    options = read(TABLE, app="staging")
    assert (options.extras, options.env_files) == ((), (str(tmp_path / "staging.env"),))


def test_an_archive_has_a_table_too(read, tmp_path, tmp_path_factory):
    read(TABLE)
    archive = shutil.make_archive(tmp_path_factory.mktemp("out") / "shop", "zip", tmp_path)
    assert deploy_options("shop", archive, (), {}).extras == ("redis",)


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("befor = 'x'", "Did you mean 'before'"),
        ("before = ['a', 'b']", "must be one string"),
        ("build = 'a && b'", "no shell runs it"),
        ("strict = 'false'", "true or false"),
        ("extra = 'a'\nextras = 'b'", "twice"),
        ("env.KEY = 'hush'", "may be secret"),
        ("apps.other.token = 'hush'", "may be secret"),
        ("before = 'migrate postgres://u:hush@db'", "contains a password"),
        ("before = 'migrate --db-password hush'", "contains a password"),
        ("before = hush", "line 2"),
    ],
)
def test_a_fault_is_named_without_its_value(read, line, why):
    with pytest.raises(BadUsage, match=why) as caught:
        read(f"[tool.cyme]\n{line}\n")
    assert "hush" not in str(caught.value)
    assert not read(f"[tool.cyme]\n{line}", no_config=True).tables


def test_a_broken_file_without_the_table_stops_nothing(read):
    assert not read("[tool.black").tables


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("extras = ['pdf', 3]", "a string or a list of strings"),
        ("watch = 'long'", "a number of seconds"),
        ("at-a-time = 0", "a number, a share"),
        ("apps = 3", r"\[tool.cyme.apps\] must be a table"),
        ("workers = [{queues = 3}]", "queues must be a list of names"),
        ("gate = 'postgres://u:hush@db'", "contains a password"),
    ],
)
def test_a_value_of_the_wrong_kind_is_refused(read, line, why):
    with pytest.raises(BadUsage, match=why):
        read(f"[tool.cyme]\n{line}\n")


def test_a_faulty_command_of_the_command_line_is_not_blamed_on_the_table(read):
    with pytest.raises(InvalidRequest, match="no shell runs it"):
        read("", build="a && b")


def test_each_table_is_remembered_with_its_own_options(read):
    options = read("[tool.cyme]\ngate = 'check'\n[tool.cyme.apps.shop]\nstrict = true")
    assert options.remembered == [
        "From [tool.cyme]: --gate check",
        "From [tool.cyme.apps.shop]: --strict",
    ]


def test_the_workers_of_the_table_are_remembered_as_no_option(read):
    workers = "[[tool.cyme.workers]]\npool = 'solo'"
    assert read(workers).remembered == []
    remembered = read(f"[tool.cyme]\ngate = 'check'\n{workers}").remembered
    assert remembered == ["From [tool.cyme]: --gate check"]


def test_a_switch_that_is_off_is_not_sent_to_the_branch(read):
    assert read("[tool.cyme]\nstrict = false").rollout == {}


def test_a_directory_is_not_packed_to_read_its_table(read, answer):
    packs = answer(options_module, "packed", None)
    assert read(TABLE).extras == ("redis",)
    assert packs == []
