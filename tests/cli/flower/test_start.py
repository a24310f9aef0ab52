"""``cyme flower`` turns Flower's options into the variables of a watch, or refuses them."""

import os
import stat
import sys
from pathlib import Path

import pytest

from cyme.branch.settings.kinds import Address
from cyme.branch.settings.sources import load
from cyme.cli.exits import Exit
from cyme.cli.flower import directories
from cyme.cli.flower.options import IDLE

BROKER = "redis://:broker-secret@127.0.0.1:1/0"


@pytest.fixture
def start(cli, monkeypatch, tmp_path):
    """Return a function that runs a line, and returns the settings of the branch and the notes."""
    calls = []
    for name in [each for each in os.environ if each.startswith(("AIRFLOW", "CELERY_", "FLOWER_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("CYME_WATCH_PYTHON", sys.executable)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("cyme.cli.main.become_watch", lambda _, environ: calls.append(environ))

    def run(line, **variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        notes = cli(line).err
        return load({}, calls.pop(), here=tmp_path).settings, notes

    return run


def test_the_defaults_are_those_of_flower(start):
    settings, notes = start("flower", CELERY_BROKER_URL=BROKER)
    assert settings.address in {Address("::", 5555), Address("0.0.0.0", 5555)}
    assert (settings.broker, settings.allowed_hosts, notes) == (BROKER, ("*",), "")
    assert all([settings.flower, settings.public, settings.insecure])
    assert (settings.watch_show_arguments, settings.flower_open_api) == (True, False)


@pytest.mark.parametrize(
    "words",
    [
        "--basic_auth=ann:secret --url_prefix=/a/b/ --read_only --address=::1 --port=7",
        "--basic-auth ann:secret --url-prefix a/b --read-only=no --address ::1 --port 7",
        "-basic_auth=ann:secret -url_prefix=a/b -read_only=True -address=::1 -port=7",
    ],
)
def test_each_spelling_of_the_options_works(start, words):
    settings, notes = start(f"--broker={BROKER} flower {words}")
    assert (settings.basic_auth, settings.url_prefix) == ((("ann", "secret"),), "/a/b")
    assert (settings.read_only, settings.address, notes) == (True, Address("::1", 7), "")


def test_the_variables_of_flower_work(start):
    settings, notes = start(
        "flower",
        BROKER_URL=BROKER,
        CELERY_RESULT_BACKEND="redis://127.0.0.1:1/1",
        FLOWER_PORT="tcp://10.0.0.1:80",
        FLOWER_PORT_80_TCP_PORT="80",
        FLOWER_UNAUTHENTICATED_API="yes",
        FLOWER_PURGE_OFFLINE_WORKERS="0",
        FLOWER_TASK_RUNTIME_METRIC_BUCKETS="1,100,inf",
        FLOWER_DEBUG="true",
    )
    assert (settings.address.port, settings.result_backend) == (5555, "redis://127.0.0.1:1/1")
    assert (settings.flower_buckets_s, settings.flower_purge_s) == ((1, 100), 0)
    assert (settings.broker, settings.flower_open_api, settings.loglevel) == (BROKER, True, "DEBUG")
    of_port, of_api = notes.splitlines()
    assert of_port.startswith("FLOWER_PORT has no effect")
    assert of_api.startswith("FLOWER_UNAUTHENTICATED_API opens")


def test_only_an_explicit_false_leaves_task_events_off(start, tmp_path, monkeypatch):
    def are_off(line, **variables):
        settings, notes = start(line, **variables)
        assert notes == ""
        return settings.without_task_events

    assert (are_off("flower"), are_off("flower --enable_events=False")) == (False, True)
    assert are_off("flower", FLOWER_ENABLE_EVENTS="false")
    assert not are_off("flower --enable-events")
    monkeypatch.delenv("FLOWER_ENABLE_EVENTS")
    (tmp_path / "flowerconfig.py").write_text("enable_events = False\n")
    assert are_off("flower")


def test_only_an_explicit_false_keeps_the_history_off_the_disk(start):
    usual, _ = start("flower")
    off, _ = start("flower --persistent=False", CYME_TASK_HISTORY_DAYS="3")
    assert (usual.task_history_days, off.task_history_days) == (7, 0)
    assert off.instance_dir == usual.instance_dir


def test_each_option_without_an_effect_gets_one_line_without_its_value(start):
    flags = [f"--{name}" for name in (*IDLE, "db", "loglevel")]
    words = " ".join(f"{flag}=hidden" for flag in flags)
    _, notes = start(f"flower {words}")
    named = [line.partition(" has no effect: ")[0] for line in notes.splitlines()]
    assert sorted(named) == sorted(flags)
    assert "hidden" not in notes


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("--auth=.*@example.com", "docs/howto/proxy.rst"),
        ("-auth=.*@example.com --basic_auth=ann:hidden", "docs/howto/proxy.rst"),
        ("--basic_auth=", "USER:PASSWORD"),
        ("--basic_auth=ann:hidden,bob:", "USER:PASSWORD"),
        ("--basic_auth --port=1", "needs a value"),
        ("--certfile=cert.pem", "--keyfile"),
        ("--port=http", "number"),
    ],
)
def test_a_protection_that_would_be_missing_stops_the_start(start, cli, words, advice):
    error = cli(f"flower {words}", code=Exit.USAGE).err
    assert advice in error
    assert "hidden" not in error


def test_celerys_options_after_the_word_count_only_if_nothing_else_names_a_broker(start):
    assert start(f"flower --broker {BROKER} --port=7")[0].broker == BROKER
    settings, notes = start("flower -b redis://127.0.0.1:2 -A absent", CELERY_BROKER_URL=BROKER)
    assert (settings.broker, settings.watch_app) == (BROKER, None)
    assert notes.count("belong before") == 2


@pytest.mark.processes
def test_the_line_wins_over_the_file_and_the_file_over_variables(start, tmp_path):
    (tmp_path / "keys.py").write_text("print('noise')\nLOGINS = ['ann:secret', 'bob:secret']")
    (tmp_path / "flowerconfig.py").write_text(
        "import keys\nbasic_auth = keys.LOGINS\nport = 2\nurl_prefix = 'file'\n"
        "def format_task(task): return task\n"
    )
    settings, notes = start("flower --port=1", FLOWER_URL_PREFIX="variable", FLOWER_READ_ONLY="1")
    assert (settings.address.port, settings.url_prefix, settings.read_only) == (1, "/file", True)
    assert [name for name, _ in settings.basic_auth] == ["ann", "bob"]
    assert (settings.watch_show_arguments, "format_task" in notes) == (False, True)
    assert start("flower", CYME_WATCH_SHOW_ARGUMENTS="1")[0].watch_show_arguments


@pytest.mark.processes
@pytest.mark.parametrize(
    ("code", "reason"),
    [(None, "does not exist"), ("import absent", "absent"), ("auth = 'a@b.c'", "proxy")],
)
def test_a_file_that_cannot_be_honoured_stops_the_start(start, cli, tmp_path, code, reason):
    if code is not None:
        (tmp_path / "own.py").write_text(code)
    assert reason in cli("flower --conf=own.py", code=Exit.USAGE).err


@pytest.mark.processes
def test_a_password_that_the_application_sets_protects_the_watch(start, tmp_path):
    (tmp_path / "src").mkdir()
    (tmp_path / "src/shop.py").write_text(
        "import os, celery\nos.environ['FLOWER_BASIC_AUTH'] = 'ann:secret'\napp = celery.Celery()"
    )
    settings, _ = start("--workdir src -Ashop -q flower")
    assert (settings.watch_app, settings.basic_auth) == ("shop", (("ann", "secret"),))
    assert Path.cwd().name == "src"


@pytest.mark.processes
@pytest.mark.usefixtures("start")
def test_a_package_that_does_not_load_names_the_missing_module(cli, tmp_path):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "shop/celery.py").write_text("import absent")
    assert "No module named 'absent'" in cli("-A shop flower", code=Exit.USAGE).err


def test_the_history_outlives_a_password_and_two_ports_share_no_directory(start):
    def directory(line):
        return start(line)[0].instance_dir

    first = directory(f"-b {BROKER} flower")
    assert first == directory(f"-b {BROKER.replace('broker', 'other')} flower")
    assert first != directory(f"-b {BROKER} flower --port=5556")
    assert directory("flower --persistent --db=data/f.db").parent == Path.cwd() / "data/f.db.cyme"


def test_a_read_only_root_leaves_a_private_temporary_directory(start, monkeypatch, tmp_path):
    taken, free = tmp_path / "taken", tmp_path / "free"
    free.mkdir()
    taken.mkdir()
    (taken / f"cyme-{os.getuid()}").symlink_to(free)
    monkeypatch.setattr(directories, "_TEMPORARY", (str(free),))
    monkeypatch.setattr(directories, "is_writable", lambda path: path.parent in {taken, free})
    settings, notes = start("flower", TMPDIR=str(taken))
    assert settings.state_dir.parent == free
    assert stat.S_IMODE(settings.state_dir.stat().st_mode) == 0o700
    assert settings.instance_dir.is_relative_to(settings.state_dir)
    assert (settings.task_history_bytes <= 256 * 2**20, str(free) in notes) == (True, True)


def test_a_watch_warns_that_flowers_password_does_not_protect_it(start):
    settings, notes = start(f"watch {BROKER}", FLOWER_BASIC_AUTH="ann:secret")
    assert (settings.basic_auth, notes.split()[0]) == ((), "FLOWER_BASIC_AUTH")


@pytest.mark.processes
def test_a_file_may_import_the_helper_of_format_task_without_flower(start, tmp_path):
    (tmp_path / "flowerconfig.py").write_text(
        "from flower.utils.template import humanize\nport = 7\n"
        "def format_task(task): task.args = humanize(task.args, length=10)\n"
    )
    settings, _ = start("flower")
    assert (settings.address.port, settings.watch_show_arguments) == (7, False)


def test_a_switch_may_keep_the_quotes_of_compose_unless_it_opens_the_api(start, cli, monkeypatch):
    settings, _ = start("flower", FLOWER_DEBUG='"1"', FLOWER_READ_ONLY="'true'")
    assert (settings.loglevel, settings.read_only) == ("DEBUG", True)
    monkeypatch.setenv("FLOWER_UNAUTHENTICATED_API", '"true"')
    assert "without quotes" in cli("flower", code=Exit.USAGE).err


@pytest.mark.processes
@pytest.mark.parametrize(("version", "is_old"), [((3, 7), True), ((3, 8), False)])
def test_only_an_old_python_is_blamed_for_a_missing_answer(
    start, cli, monkeypatch, tmp_path, version, is_old
):
    (tmp_path / "sitecustomize.py").write_text(
        f"import os, sys\nsys.version_info = {version}\nif sys.argv != ['-c']: os._exit(1)"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    assert ("older than Python 3.8" in cli("-A shop flower", code=Exit.USAGE).err) == is_old


@pytest.mark.processes
def test_a_file_needs_no_old_python_without_an_application(start, monkeypatch, tmp_path):
    old = tmp_path / "old/bin/python"
    old.parent.mkdir(parents=True)
    old.write_text("#!/bin/sh\nexit 1")
    old.chmod(0o755)
    (tmp_path / "flowerconfig.py").write_text("port = 7")
    monkeypatch.delenv("CYME_WATCH_PYTHON")
    assert start("flower", VIRTUAL_ENV=str(tmp_path / "old"))[0].address.port == 7


@pytest.mark.processes
def test_a_file_never_takes_the_password_away_in_silence(start, cli, tmp_path):
    file = tmp_path / "flowerconfig.py"
    file.write_text("basic_auth = []")
    settings, notes = start("flower")
    assert (settings.basic_auth, "everybody" in notes) == ((), True)

    file.write_text("import os\nbasic_auth = os.environ.get('MISSING')")
    assert "basic_auth in flowerconfig.py must be" in cli("flower", code=Exit.USAGE).err
    assert start("flower --basic_auth=bob:secret")[0].basic_auth == (("bob", "secret"),)
    settings, notes = start("flower", FLOWER_BASIC_AUTH="ann:secret")
    assert settings.basic_auth == (("ann", "secret"),)
    assert "FLOWER_BASIC_AUTH applies" in notes


def test_a_missing_file_with_the_usual_name_is_only_a_warning(start):
    _, notes = start("flower --conf=/absent/flowerconfig.py")
    assert "/absent/flowerconfig.py does not exist" in notes


def test_a_result_backend_that_cannot_be_used_is_left_out(start):
    settings, notes = start("flower", CELERY_RESULT_BACKEND="amqp://ann:hidden@rabbit")
    assert settings.result_backend is None
    assert notes.startswith("CELERY_RESULT_BACKEND: ")
    assert "hidden" not in notes


@pytest.mark.parametrize(
    ("line", "variables", "source"),
    [
        ("flower", {"CELERY_BROKER_URL": "nothing://"}, "CELERY_BROKER_URL"),
        ("flower", {"AIRFLOW__CELERY__BROKER_URL": "nothing://"}, "AIRFLOW__CELERY__BROKER_URL"),
        ("-b nothing:// flower", {}, "--broker"),
        ("flower", {"FLOWER_PURGE_OFFLINE_WORKERS": "soon"}, "FLOWER_PURGE_OFFLINE_WORKERS"),
        ("flower --logging=loud", {}, "--logging"),
        ("flower --port=99999", {}, "--port"),
    ],
)
def test_a_bad_value_is_named_as_the_user_has_set_it(
    start, cli, monkeypatch, line, variables, source
):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    error = cli(line, code=Exit.USAGE).err
    assert f"{source}: " in error
    assert "CYME_" not in error


def test_the_variables_and_the_long_flags_of_airflow_work(start):
    settings, notes = start(
        "flower --hostname 127.0.0.1",
        AIRFLOW__CELERY__BROKER_URL=BROKER,
        AIRFLOW__CELERY__FLOWER_BASIC_AUTH="ann:secret",
        AIRFLOW__CELERY__FLOWER_URL_PREFIX="/flower",
        AIRFLOW__CELERY__FLOWER_PORT="7",
    )
    assert (settings.basic_auth, settings.url_prefix) == ((("ann", "secret"),), "/flower")
    assert (settings.broker, settings.address, notes) == (BROKER, Address("127.0.0.1", 7), "")


def test_a_password_of_airflow_applies_or_stops_the_start(start, cli, monkeypatch, tmp_path):
    file = tmp_path / "airflow.cfg"
    file.write_text("[celery]\nflower_basic_auth = ann:secret%%\nflower_url_prefix = /flower")
    settings, _ = start("flower", AIRFLOW_HOME=str(tmp_path))
    assert (settings.basic_auth, settings.url_prefix) == ((("ann", "secret%"),), "/flower")

    file.write_text("[celery]\nflower_basic_auth =\nflower_basic_auth_cmd = cat secret")
    assert "flower_basic_auth_cmd in " in cli("flower", code=Exit.USAGE).err
    file.unlink()
    monkeypatch.setenv("AIRFLOW__CELERY__BROKER_URL", BROKER)
    assert "--basic-auth" in cli("flower -A ann:secret", code=Exit.USAGE).err
    monkeypatch.setenv("AIRFLOW__CELERY__FLOWER_BASIC_AUTH_SECRET", "flower")
    assert "_AUTH_SECRET: " in cli("flower", code=Exit.USAGE).err


def test_the_store_is_an_option_as_for_a_watch(start):
    settings, notes = start(f"--broker {BROKER} flower --store postgres://ann:hush@db/shop")
    assert (settings.store, notes) == ("postgres://ann:hush@db/shop", "")
