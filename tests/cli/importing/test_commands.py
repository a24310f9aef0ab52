"""Celery behind wrappers and in scripts; secrets; and that nothing is run."""

import pytest

from cyme.client.fleet import parse
from cyme.client.fleet.exporting import written
from cyme.client.fleet.procfile import as_procfile

WORKER = "celery -A shop worker -Q orders"


@pytest.mark.parametrize(
    ("command", "note"),
    [
        (f"python3 -u -m {WORKER}", None),
        (f"poetry run {WORKER}", None),
        (f"uv run --frozen --with celery python -m {WORKER}", None),
        (f"pipenv run {WORKER}", None),
        (f"exec /usr/bin/env -i A=1 {WORKER}", None),
        (f"bash -lc 'set -e; exec {WORKER}' &", None),
        (f"while true; do {WORKER}; sleep 1; done", None),
        (f"newrelic-admin run-program {WORKER}", "newrelic.agent.initialize()"),
        (f"poetry run ddtrace-run {WORKER}", "import ddtrace.auto"),
        (f"gosu celery {WORKER}", "The wrapper gosu"),
        (f"watchfiles --filter python '{WORKER}'", "--autoreload"),
        (f"./wait-for-it.sh db:5432 -- sh -c '{WORKER}'", "The wrapper wait-for-it.sh"),
        (f"python manage.py migrate && {WORKER} | tee log", "The command tee"),
    ],
)
def test_wrappers(imported, command, note):
    result = imported({"Procfile": f"w: {command}"})
    assert (result.workers["w"]["celery_app"], result.workers["w"]["queues"]) == (
        "shop",
        ["orders"],
    )
    assert note in result.notes if note else "left out" not in result.notes


def test_a_script_is_read_and_not_run(imported, tmp_path):
    script = """
        #!/bin/bash
        touch HERE/ran
        cat <<EOF
        don't celery -A other worker
        EOF
        cd /srv/shop && source ../venv/bin/activate
        set -a; . HERE/vars; set +a
        OWN=1
        export STAMP=$(touch HERE/ran) MODE="a b"
        exec celery -A shop worker "$@"
    """
    result = imported({"Procfile": "w: ./run.sh -c 2", "run.sh": script, "vars": "FROM_FILE=1"})
    assert result.workers["w"] == {
        "celery_app": "shop",
        "workdir": "/srv/shop",
        "python": "/srv/venv/bin/python",
        "env": {"FROM_FILE": "1", "MODE": "a b"},
        "min_concurrency": 2,
        "max_concurrency": 2,
    }
    assert "STAMP is left out: it is the output of a command" in result.notes
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("command", "why"),
    [
        (f'if [ "$A" ]; then {WORKER}; fi', "decides at run time"),
        ("celery -A shop flower", "Flower is not a worker"),
        ("celery -A shop inspect ping", "starts no worker"),
        ("celery -A shop beat -S redbeat.RedBeatScheduler", "keep this beat running"),
        ("celery\xa0worker", "no-break spaces"),
        ("celery worker", "names no application"),
        ("celery -A shop worker -Q $UNSET", "its queues need $UNSET"),
        ("celery -A shop -b memory:// worker", "only inside one process"),
        ("airflow celery flower", "Flower is not a worker"),
        ("gosu shop celery worker", "names no application"),
        (f"docker run image {WORKER}", "is not 'celery'"),
        ("celery 'worker", "has no end"),
        ("sh loop.sh", "too often"),
    ],
)
def test_a_service_that_is_left_out_has_its_reason(imported, command, why):
    result = imported({"Procfile": f"worker: {command}", "loop.sh": "sh loop.sh; sh loop.sh"})
    assert not result.apps
    assert why in result.notes


def test_no_secret_is_in_the_file_or_the_notes(imported):
    files = {
        "compose.yml": """
            services:
              w:
                command: celery -A shop -b amqp://u:s3cret1@h// worker --api-token=s3cret2
                env_file: [any.env]
                environment:
                  SECRET_KEY: s3cret3
                  DATABASE: host=db password=s3cret4
                  HEADER: Bearer ${API_TOKEN}
                  CACHE: redis://:s3cret6@${UNSET}/0
                  OTHER: redis://:${NOT_SET}@h/0
                  COPY: ${ANY_NAME}
        """,
        "any.env": "STRIPE=s3cret7",
    }
    result = imported(files, environ={"API_TOKEN": "s3cret5-long", "ANY_NAME": "s3cret8-long"})
    assert "s3cret" not in result.text + result.notes
    env = result.workers["w"]["env"]
    assert result.workers["w"]["broker"] == "amqp://u:s3cret1@h//"
    assert (env["STRIPE"], env["HEADER"]) == ("s3cret7", "Bearer s3cret5-long")
    assert env["OTHER"] == "redis://:<NOT_SET>@h/0"
    assert result.imported.file.variables["SHOP_CACHE"] is None


def test_workers_of_two_applications_are_two_apps(imported):
    lines = "worker: celery -A shop worker\ncelery: celery -A admin.tasks worker"
    apps = imported({"Procfile": lines}).apps
    assert {name: list(app.instances) for name, app in apps.items()} == {
        "shop": ["shop-worker"],
        "admin-2": ["admin-2-worker"],
    }


def test_the_way_out_gives_the_same_workers(imported):
    lines = """
        a: cd '/srv/a b' && KEY='$x y' /v/bin/celery -A shop worker -P gevent --autoscale=9,2 -Q q
        b: cd '/srv/a b' && KEY='$x y' /v/bin/celery -A shop worker -c 2 -O fair
        c: cd '/srv/a b' && /v/bin/celery -A shop beat
    """
    first = imported({"Procfile": lines})
    procfile = as_procfile(written(first.imported.fleet))
    assert "$x" not in procfile.text
    assert imported({"Procfile": procfile.text}, environ=procfile.variables).apps == first.apps


def test_the_way_out_names_the_limits_that_end():
    fleet = parse('[apps.shop.limits."shop.call"]\nat_once = 2', environ={})
    assert as_procfile(written(fleet)).text == (
        "# The limit on shop.call of shop does not apply to these workers.\n"
    )


def test_a_worker_keeps_a_beat_whose_entries_cyme_cannot_read(imported):
    result = imported({"Procfile": "w: celery -A shop worker -B --scheduler my.Scheduler"})
    assert result.workers["w"]["arguments"] == "-B --scheduler=my.Scheduler"
    assert not result.apps["shop"].follows_beat


def test_paths_of_a_container_are_not_taken_for_those_of_the_machine(imported):
    service = "{command: celery -A shop worker -B -s /beat/file, environment: [DATA=/data]}"
    result = imported({"compose.yml": f"services: {{w: {service}}}"})
    assert "extra_config" not in result.workers["w"]
    assert "Check DATA: a path" in result.notes


@pytest.mark.parametrize(
    "command",
    [
        "nice '/opt/my shop/bin/celery' -A shop worker -Q orders",
        """sh -c 'exec "$@"' - celery -A shop worker --time-limit "" -Q orders""",
        """OPTIONS="-Q 'orders'"; eval celery -A shop worker $OPTIONS""",
        """OPTIONS="-Q 'orders'"; celery -A shop multi start w $OPTIONS""",
    ],
)
def test_quotes_reach_the_program_that_reads_them(imported, command):
    assert imported({"Procfile": f"w: {command}"}).workers["w"]["queues"] == ["orders"]


def test_the_directories_and_variables_that_are_left_out_are_noted(imported):
    unit = """
        [Service]
        RuntimeDirectory=shop
        Environment=CELERY_BIN=/v/bin/celery CELERYD_OPTS=-E CELERY_CREATE_MISSING_QUEUES=1
        ExecStart=/v/bin/celery -A shop worker
    """
    result = imported({"w.service": unit})
    assert result.workers["w"]["env"] == {"CELERY_CREATE_MISSING_QUEUES": "1"}
    assert "env leaves out CELERYD_OPTS, CELERY_BIN" in result.notes
    assert "RuntimeDirectory is left out" in result.notes


def test_the_workers_and_the_beat_of_an_own_command_are_one_app(imported):
    lines = """
        jobs: nice /opt/n/bin/nautobot-server celery worker -Q jobs --pidfile /run/w.pid
        beat: /opt/n/bin/nautobot-server celery beat
        web: /opt/n/bin/nautobot-server start
        own: poetry run python work.py --fast
    """
    result = imported({"Procfile": lines, "work.py": "app.worker_main(['worker'])"})
    assert {name: app.follows_beat for name, app in result.apps.items()} == {
        "nautobot": True,
        "work": False,
    }
    jobs = result.workers["jobs"]
    assert (jobs["worker_command"], jobs["python"], jobs["queues"]) == (
        "nautobot-server celery worker",
        "/opt/n/bin/python",
        ["jobs"],
    )
    assert result.workers["own"]["worker_command"] == "python work.py --fast"
    procfile = as_procfile(result.imported.file).text
    assert "exec /opt/n/bin/nautobot-server celery worker\n" in procfile
    assert "exec /opt/n/bin/nautobot-server celery beat\n" in procfile
