"""Each format is read as its own program reads it."""

import re

import pytest

from cyme.cli.importing.fleets import import_files
from cyme.cli.importing.services import Unreadable

MULTI = r"""
    [Service]
    Type=forking
    User=shop
    EnvironmentFile=HERE/celery.conf
    WorkingDirectory=/srv/shop
    ExecStart=/bin/sh -c '${CELERY_BIN} -A $CELERY_APP multi start $CELERYD_NODES \
        # a comment within the command
        --pidfile=${CELERYD_PID_FILE} --loglevel="${CELERYD_LOG_LEVEL}" $CELERYD_OPTS'
    TimeoutStopSec=1min 30s
    LimitNOFILE=4096
"""
VARIABLES = """
    # CELERYD_NODES="one"
    CELERYD_NODES="orders mails"
    CELERY_BIN="/srv/venv/bin/celery"
    CELERY_APP='shop.celery:app'
    CELERYD_OPTS="--time-limit=300 -c 2 -c:orders 8 \\
      -Q:orders orders -Q:2 mails"
    CELERYD_PID_FILE=/run/celery/%n.pid
    CELERYD_LOG_LEVEL=INFO
    DJANGO_SETTINGS_MODULE=shop.settings
"""


def test_a_unit_of_celery_multi(imported):
    result = imported({"celery.service": MULTI, "celery.conf": VARIABLES})
    assert result.workers["orders"] == {
        "celery_app": "shop.celery:app",
        "workdir": "/srv/shop",
        "python": "/srv/venv/bin/python",
        "env": {"DJANGO_SETTINGS_MODULE": "shop.settings"},
        "stop_timeout": 90.0,
        "min_concurrency": 8,
        "max_concurrency": 8,
        "arguments": "--loglevel=INFO --time-limit=300",
        "queues": ["orders"],
    }
    assert (result.workers["mails"]["queues"], result.workers["mails"]["max_concurrency"]) == (
        ["mails"],
        2,
    )
    assert set(result.apps["shop"].queues) == {"orders", "mails"}
    assert "no counterpart of LimitNOFILE" in result.notes
    assert "It ran as shop" in result.notes
    assert result.imported.stop_workers == ["systemctl disable --now celery.service"]


def test_a_unit_without_its_variables_gives_no_guessed_worker(imported):
    result = imported({"celery.service": MULTI})
    assert not result.apps
    assert "$CELERYD_NODES" in result.notes
    assert "celery.conf cannot be read" in result.notes


def test_a_template_with_drop_ins(imported):
    files = {
        "w@.service": '[Service]\nEnvironment="A=a b" B=%p%%\nExecStart=celery -A old worker',
        "w@.service.d/1.conf": """
            [Service]
            Environment="OPTS=-c 3"
            ExecStart=
            ExecStart=-/v/bin/celery -A shop worker -Q %i $OPTS
        """,
        "w@b.service.d/2.conf": "[Service]\nEnvironment=\nMemoryMax=1G",
        "multi-user.target.wants/w@a.service": "",
        "multi-user.target.wants/w@b.service": "",
    }
    workers = imported(files).workers
    assert workers["w-a"]["env"] == {"A": "a b", "B": "w%", "OPTS": "-c 3"}
    assert (workers["w-a"]["queues"], workers["w-a"]["max_concurrency"]) == (["a"], 3)
    assert (workers["w-b"]["max_memory"], workers["w-b"].get("env")) == (1024**3, None)
    assert imported({}, "w@c.service").workers["w-c"]["queues"] == ["c"]


def test_a_supervisord_conf_with_includes(imported, tmp_path):
    files = {
        "supervisord.conf": """
            [supervisord]
            environment=SHARED="1,2",MODE=all
            [include]
            files = conf.d/*.conf
        """,
        "conf.d/shop.conf": """
            [program:orders]
            command=%(ENV_VENV)s/bin/celery worker -A shop ; the workers
                -n w%(process_num)02d@%%h -Q %(program_name)s-%(process_num)d
            directory=%(here)s
            environment=MODE='own',
                N="%(process_num)03d"
            numprocs=2
            numprocs_start=1
            autostart=%(ENV_ON)s
            [program:beat]
            command=/v/bin/celery -A shop beat -S django
            [program:web]
            command=gunicorn shop.wsgi
            [group:all]
            programs=beat,web
        """,
    }
    result = imported(files, environ={"VENV": "/v", "ON": "false"})
    second = result.workers["orders-2"]
    assert list(result.workers) == ["orders-1", "orders-2"]
    assert second["env"] == {"SHARED": "1,2", "MODE": "own", "N": "002"}
    assert (second["queues"], second["python"]) == (["orders-2"], "/v/bin/python")
    assert (second["workdir"], second["is_enabled"]) == (f"{tmp_path}/conf.d", False)
    assert result.apps["shop"].follows_beat
    assert second["extra_config"] == "beat_scheduler=django"
    assert result.imported.stop_beats == ["supervisorctl stop all:beat"]
    assert "it does not run Celery" in result.notes


def test_a_procfile_with_its_variables(imported, tmp_path):
    files = {
        "Procfile": "web: gunicorn x\n# old: celery -A x worker\n"
        "mails: REMAP_SIGTERM=SIGQUIT celery -A shop worker -B -c $N -Q ${Q:-mails} >log 2>&1",
        ".env": "export N=3\nA='$N'\nB=\"$N b\" # comment\n",
    }
    result = imported(files, app="store", given={"python": "/v/bin/python"})
    assert result.apps["store"].follows_beat
    assert result.workers == {
        "mails": {
            "celery_app": "shop",
            "workdir": str(tmp_path),
            "python": "/v/bin/python",
            "env": {"N": "3", "A": "$N", "B": "$N b", "REMAP_SIGTERM": "SIGQUIT"},
            "min_concurrency": 3,
            "max_concurrency": 3,
            "queues": ["mails"],
        }
    }


@pytest.mark.parametrize("wrapper", ["", "pipenv run"])
def test_only_braces_make_a_reference_beside_a_procfile(imported, wrapper):
    files = {"Procfile": f"w: {wrapper} celery -A shop worker", ".env": 'N=3\nA="pa$$word $N ${N}"'}
    assert imported(files).workers["w"]["env"]["A"] == "pa$$word $N 3"


@pytest.mark.parametrize("names", [["supervisord.conf"], ["conf.d/a.conf", "conf.d/b.conf"]])
def test_a_program_of_supervisord_in_two_files_has_the_settings_of_both(imported, names):
    files = {
        "supervisord.conf": "[supervisord]\n[include]\nfiles = %(here)s/conf.d/*.conf",
        "conf.d/a.conf": "[program:w]\ncommand=celery -A shop worker -c 2\nstopwaitsecs=5",
        "conf.d/b.conf": "[program:w]\nstopwaitsecs=300\numask=002\n[eventlistener:memmon]",
    }
    result = imported(files, *names)
    assert [
        (each["max_concurrency"], each["stop_timeout"]) for each in result.workers.values()
    ] == [(2, 300)]
    for note in ("b.conf has this program too", "no counterpart of umask", "[eventlistener]"):
        assert note in result.notes


def test_here_is_the_directory_of_the_file_that_has_the_setting(imported, tmp_path):
    files = {
        "s.conf": "[include]\nfiles=d/a.conf\n[program:w]\ncommand=%(here)s/bin/celery -A s worker",
        "d/a.conf": "[program:w]\ndirectory=%(here)s",
    }
    worker = imported(files).workers["w"]
    assert (worker["python"], worker["workdir"]) == (f"{tmp_path}/bin/python", f"{tmp_path}/d")


@pytest.mark.parametrize(
    ("before", "named"),
    [
        ("nice -n 5 ionice -c3 /opt/trace", ["nice", "ionice", "trace"]),
        ("poetry run trace", ["trace"]),
        ("tini -- gosu shop trace", ["gosu", "trace"]),
        (
            "vault s3cret --token s3cret -- ./wait.sh db:5432 timeout 1h",
            ["vault", "wait.sh", "timeout"],
        ),
        ("doppler run --token s3cret -- ddtrace-run", ["doppler", "ddtrace-run"]),
        ("uv run --with redis --no-sync", []),
    ],
)
def test_every_wrapper_is_named_and_none_of_its_arguments(imported, before, named):
    notes = imported({"Procfile": f"w: {before} celery -A shop worker"}).notes
    assert re.findall(r"The wrapper (\S+) is left out", notes) == named


def test_a_node_name_is_noted(imported):
    assert "node name" in imported({"Procfile": "w: celery -A shop worker -n a@%h"}).notes
    assert "node name" not in imported({"Procfile": "w: celery -A shop worker"}).notes


def test_compose_files(imported, tmp_path):
    files = {
        "compose.yaml": """
            x-env: &env {DEBUG: no, MODE: base, URL: "redis://redis:6379/0", FROM_SHELL: }
            x-worker: &worker
              extends: {file: base/common.yaml, service: base}
              environment: {<<: *env, MODE: "${MODE:-${OTHER:-prod}}", PRICE: $$5}
            services:
              redis: {image: redis}
              mails:
                <<: *worker
                command: [celery, -A, shop, worker, -c, 2]
                deploy: {replicas: "${N}"}
                stop_grace_period: 1m30s
              orders:
                <<: *worker
                entrypoint: sh -c
                command: ["./wait.sh && exec celery -A shop worker -Q $$QUEUE"]
        """,
        "base/common.yaml": """
            services:
              base: {env_file: base.env, volumes: ["../src:/code"], working_dir: /code/shop}
        """,
        "base/base.env": "QUEUE=orders\nMODE=file",
        ".env": "N=2",
        "prod.yaml": "services: {mails: {environment: [MODE=over]}}",
    }
    result = imported(files, "compose.yaml", "prod.yaml", environ={"FROM_SHELL": "x"})
    orders = result.workers["orders"]
    assert list(result.workers) == ["mails-1", "mails-2", "orders"]
    assert (orders["queues"], orders["workdir"]) == (["orders"], f"{tmp_path}/src/shop")
    assert orders["env"] == {
        "DEBUG": "no",
        "FROM_SHELL": "x",
        "MODE": "prod",
        "PRICE": "$5",
        "QUEUE": "orders",
        "URL": "redis://redis:6379/0",
    }
    mails = result.workers["mails-2"]
    assert (mails["env"]["MODE"], mails["stop_timeout"], mails["max_concurrency"]) == (
        "over",
        90,
        2,
    )
    assert "Check URL: only containers" in result.notes
    assert "The command wait.sh is left out" in result.notes


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_from_windows_are_read_alike(imported, tmp_path, encoding):
    plain = imported({"celery.service": MULTI, "celery.conf": VARIABLES})
    for file in tmp_path.iterdir():
        file.write_bytes(file.read_text().replace("\n", "\r\n").encode(encoding))
    assert imported({}, "celery.service").text == plain.text


_LONG = "x" * 100_000
_LAUGHS = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]\n" for n in range(12))


@pytest.mark.parametrize(
    ("name", "text", "why"),
    [
        ("notes.txt", "s3cret and more", "is not a systemd service"),
        ("s.conf", "[program:a]\ns3cret", "line 2"),
        ("c.yml", "a: b\nKEY: 's3cret", "not valid YAML"),
        ("c.yml", "services: {a: {extends: a}}", "extends itself"),
        ("c.yml", _LAUGHS, "more than 200000 values"),
        ("c.yml", "a: &a [*a]", "not valid YAML"),
        ("w@.service", "[Service]", "name each instance"),
        ("w.service", "[Service]\nEnvironment='s3cret", "has no end"),
        ("w.service", f"[Service]\nEnvironment=A={_LONG}\nExecStart=x {'${A}' * 500}", "256 KiB"),
        ("s.conf", "".join(f"[program:p{n}]\nnumprocs=1000\n" for n in range(50)), "processes"),
        ("c.yml", f"a: &a {_LONG}\nb: [{'*a, ' * 500}]", "more than 200000 values"),
    ],
    ids=range(11),
)
def test_a_broken_file_is_refused_without_its_content(tmp_path, name, text, why):
    (tmp_path / name).write_text(text)
    with pytest.raises(Unreadable, match=why) as refused:
        import_files([tmp_path / name], {})
    assert "s3cret" not in str(refused.value)


def test_variables_of_supervisord_cannot_fill_the_memory(imported):
    text = f"[program:w]\nenvironment=A={_LONG}\ncommand=x {'%(ENV_A)s' * 10}"
    assert "longer than 256 KiB" in imported({"s.conf": text}).notes


def test_only_a_worker_whose_instance_starts_is_stopped(imported):
    programs = """
        [program:busy]
        command=celery -A shop worker
        [program:spare]
        command=celery -A shop worker
        autostart=false
    """
    result = imported({"supervisord.conf": programs})
    assert result.imported.stop_workers == ["supervisorctl stop 'busy:*'"]


def test_a_worker_that_keeps_its_beat_is_stopped_before_the_new_one_starts(imported):
    programs = """
        [program:plain]
        command=celery -A shop worker
        [program:clock]
        command=celery -A shop worker -B --scheduler redbeat.RedBeatScheduler
    """
    result = imported({"supervisord.conf": programs})
    assert "-B" in result.workers["clock"]["arguments"]
    assert result.imported.stop_beats == ["supervisorctl stop 'clock:*'"]
    assert result.imported.stop_workers == ["supervisorctl stop 'plain:*'"]


def test_a_service_runs_the_command_of_its_build_target(imported):
    files = {
        "compose.yml": "services: {w: {build: {target: jobs}}, web: {build: {target: web}}}",
        "Dockerfile": "FROM a as jobs\nCMD celery -A shop worker\nFROM a AS web\nCMD gunicorn x",
    }
    assert list(imported(files).workers) == ["w"]
