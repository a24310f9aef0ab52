"""The one reading of a project: which command it takes, and which it only names."""

import os

import pytest

from cyme.cli.project.interpreters import find_python
from cyme.cli.project.reading import Purpose
from tests.cli.dev.projects import read, write
from tests.client.test_packing import git

SHOP = {"shop/__init__.py": "", "shop/celery.py": "app = Celery('shop')\n"}
LINE = "celery -A shop worker -P threads -c 12 -Q a,b"
WORDS = LINE.split()
THREADS = {"pool": "threads", "min_concurrency": 12, "max_concurrency": 12}
FACTORY = {
    "shop/__init__.py": "",
    "shop/extensions.py": "celery = Celery('shop')\n",
    "wsgi.py": "from shop.extensions import celery\napp = create_app()\n",
    "run_worker.py": "from shop.extensions import db, celery\napp = create_app()\n",
}

FILES = {
    "a/b/c/d/e/f/start": f"#!/bin/sh\n# celery -A shop worker -c 1\nexec gosu celery {LINE} &",
    "start.bash": """N=${N:-12}
        ARGS="-A shop worker -P threads -c $N -Q a,b"
        if x; then /bin/celery $ARGS; fi""",
    "Makefile": f"CELERY ?= uv run celery\nw:\n\t$(CELERY) {LINE[7:]} \\\n\t\t$(MORE)",
    "Containerfile": f"FROM x\nCMD {WORDS}".replace("'", '"'),
    "k8s/w.yaml": "command: [celery]\nargs:\n" + "".join(f'  - "{it}"\n' for it in WORDS[1:]),
    "chart/values.yaml": "command:\n  [\n" + "".join(f'  "{it}",\n' for it in WORDS) + "  ]",
    "chart/w.yaml": f"command: >\n  {LINE.replace(' -P', os.linesep + '  -P')} -n {{{{ .Name }}}}",
    "fly.toml": f'[processes]\nworker = "{LINE}"',
    "render.yaml": f"services:\n  - type: worker\n    startCommand: {LINE}",
    "app.json": f'{{"worker": {{"command": "{LINE}", "size": "s"}}}}',
    "etc/w.conf": f"[program:w]\ncommand=/srv/bin/{LINE}\ndirectory=/srv/shop",
    "etc/w.service": f"[Service]\nEnvironment=N=12\nExecStart=/bin/{LINE.replace('12', '${N}')}",
    "ops/compose.prod.yml": f"services:\n  w:\n    command: {LINE}",
    "compose.yml": f"services:\n\tbroken: {LINE}",
    "docs/run.rst": f"Start it::\n\n    $ {LINE}\n",
}


@pytest.mark.parametrize("purpose", Purpose)
@pytest.mark.parametrize("name", FILES)
def test_a_worker_command_is_found_in_any_file(tmp_path, name, purpose):
    (worker,) = read(write(tmp_path, {**SHOP, name: FILES[name]}), {}, purpose).workers.each
    assert (worker.pool, worker.queues) == (THREADS, ["a", "b"])
    assert worker.origin.startswith(name)


def test_production_comes_before_development_and_tests_are_only_named(tmp_path):
    names = ["ops/prod/start", "bin/start", "start-dev.sh", "README.md", "tests/start"]
    files = {name: f"celery -A shop worker -c {count}" for count, name in enumerate(names, 1)}
    write(tmp_path, {**SHOP, **files})
    for name in names[:-1]:
        reading = read(tmp_path)
        assert [each.origin for each in reading.workers.each] == [f"{name}:1"]
        assert "tests/start:1" in reading.candidates[-1]
        (tmp_path / name).unlink()
    assert not read(tmp_path).workers.each


def test_scripts_with_further_queues_are_further_workers(tmp_path):
    options = {"a": "", "b": "-Q mail", "c": "-Q mail -P solo", "d": "-Q $UNSET"}
    files = {f"bin/{name}": f"celery -A shop worker {it}" for name, it in options.items()}
    write(tmp_path, {**SHOP, **files})
    reading = read(tmp_path, {}, Purpose.DEPLOY)
    assert [each.place for each in reading.workers.each] == ["bin/a:1", "bin/b:1"]
    assert reading.candidates == ["a worker with -P solo -Q mail; --workers-from bin/c:1 takes it"]
    assert read(tmp_path, workers_from="bin/d").workers.each[0].queues == ["*"]


def test_the_variables_of_a_procfile_stay_with_its_stage(tmp_path):
    write(tmp_path, {**SHOP, "Procfile.prod": f"w: DB=live {LINE}"})
    assert (read(tmp_path).workers.pool, read(tmp_path).application.env) == (THREADS, {})
    (tmp_path / "Procfile.prod").rename(tmp_path / "Procfile.dev")
    assert read(tmp_path).application.env == {"DB": "live"}
    shipped = read(tmp_path, {}, Purpose.DEPLOY)
    assert (shipped.application.env, shipped.workers.each) == ({}, [])


def test_the_url_of_a_backend_names_no_broker(tmp_path):
    code = "app = Celery(broker=os.getenv('CELERY_BROKER_URL'), backend='redis://db')"
    write(tmp_path, {"shop.py": code, "ops/env": "CELERY_BROKER_URL=amqp://mq"})
    assert read(tmp_path).brokers == {"ops/env": "amqp://mq"}


def test_a_script_gets_the_variables_of_its_image(tmp_path):
    image = 'FROM x\nENV A=1 \\\n  CELERY_POOL="solo" \\\n  B=2\n'
    write(tmp_path, {**SHOP, "Dockerfile": image, "run": "celery -A shop worker -P $CELERY_POOL"})
    assert read(tmp_path).workers.pool == {"pool": "solo"}
    assert read(tmp_path, {"CELERY_POOL": "threads"}).workers.pool == {"pool": "threads"}


def test_a_service_with_a_profile_counts_if_no_other_does(tmp_path):
    write(
        tmp_path, {**SHOP, "compose.yml": f"services:\n  w: {{command: '{LINE}', profiles: [w]}}"}
    )
    workers = read(tmp_path).workers
    assert (workers.pool, workers.is_guess) == (THREADS, True)


def test_the_module_that_configures_a_bare_application_is_a_guess(tmp_path):
    reading = read(write(tmp_path, FACTORY), {}, Purpose.DEPLOY)
    assert reading.described("x") == "run_worker:celery (a guess from x)"
    assert "celery_app=shop.extensions:celery takes it" in reading.candidates[0]
    write(tmp_path, {"ops/start": "celery -A wsgi.celery worker"})
    assert read(tmp_path).described("x") == "wsgi.celery (from x)"


def test_a_monorepo_runs_in_the_directory_and_the_environment_of_its_application(tmp_path):
    backend = write(tmp_path / "apps/api", {f"src/{name}": it for name, it in SHOP.items()})
    pythons = [place / ".venv/bin/python" for place in (backend, tmp_path)]
    write(
        tmp_path, {"apps/api/pyproject.toml": "", "ops/start": LINE, **dict.fromkeys(pythons, "")}
    )
    for each in pythons:
        each.chmod(0o755)
    reading = read(tmp_path)
    assert reading.application.workdir == backend
    assert reading.application.env == {"PYTHONPATH": str(backend / "src")}
    python = find_python(reading.directories, None, {})
    assert [python.path, *python.others] == [*map(str, pythons)]


@pytest.mark.processes
def test_ignored_large_binary_and_endless_files_are_not_read(tmp_path):
    files = {"ignored": LINE, "large": LINE + " " * 2**20, "binary": f"\0\n{LINE}"}
    write(tmp_path, {**SHOP, **files, ".gitignore": "ignored"})
    os.mkfifo(tmp_path / "pipe")
    assert [each.origin for each in read(tmp_path).workers.each] == ["ignored:1"]
    git(tmp_path, "init")
    assert not read(tmp_path).workers.each


def test_import_takes_the_workers_of_a_directory(cli, tmp_path):
    write(tmp_path, {**SHOP, "ops/start": LINE, "README.md": "celery -A shop worker -P solo"})
    ran = cli("import .")
    assert 'pool = "threads"' in ran.out
    assert f'workdir = "{tmp_path}"' in ran.out
    assert "--workers-from README.md:1 takes it" in ran.err
    assert 'pool = "solo"' in cli("import . --workers-from README.md:1").out


@pytest.mark.parametrize("line", ["from shop.jobs import app", "from .jobs import (\n  app,\n)"])
def test_an_application_that_the_named_module_imports_is_no_other_one(tmp_path, line):
    files = {"shop/__init__.py": f"{line}  # celery", "shop/jobs.py": "app = Celery()", "run": LINE}
    assert read(write(tmp_path, files)).candidates == []
    write(tmp_path, {"shop/mail.py": "app = Celery()"})
    (other,) = read(tmp_path).candidates
    assert "shop/mail.py" in other


def test_the_options_of_a_scripts_caller_are_named(tmp_path):
    files = {
        "bin/start": 'celery -A shop worker "$@"',
        "compose.prod.yml": "services:\n  worker:\n    command: ./bin/start jobs -c 150 -l info",
        "tests/compose.yml": "services:\n  worker:\n    command: ./bin/start -c 1",
    }
    assert read(write(tmp_path, {**SHOP, **files})).candidates == [
        "the options -c 150, with which compose.prod.yml calls bin/start"
    ]


def test_dev_names_no_worker_that_differs_only_in_its_queues(tmp_path):
    write(tmp_path, {**SHOP, "bin/start": LINE, "README.md": LINE.replace("a,b", "c")})
    assert (read(tmp_path).candidates, read(tmp_path).queues) == ([], ["a", "b", "c"])
    assert len(read(tmp_path, {}, Purpose.DEPLOY).candidates) == 1


def test_each_node_of_celery_multi_in_a_text_keeps_its_queues(tmp_path):
    line = "celery multi start high low -A shop -Q:high high -Q high,low"
    workers = read(write(tmp_path, {**SHOP, "docs/run.md": line})).workers
    assert [each.queues for each in workers.each] == [["high"], ["high", "low"]]


def test_a_service_that_runs_a_script_of_the_project_names_the_application(tmp_path):
    compose = "services:\n  worker: {command: shop-server celery worker}"
    write(tmp_path, {**SHOP, "development/compose.yml": compose})
    assert not read(tmp_path).application.is_command
    write(tmp_path, {"pyproject.toml": "[project.scripts]\nshop-server = 'shop:main'"})
    reading = read(tmp_path)
    assert reading.application.celery_app == "shop-server celery worker"
    assert reading.application.workdir == tmp_path


@pytest.mark.parametrize(
    ("call", "is_found"),
    [
        ("export.apply_async(\n    (str(1),),\n    queue='pdf',\n)", True),
        ("tasks.export.si(1).set(queue='pdf')", True),
        ("export.signature((1,), queue='pdf')", True),
        ("export.apply_async(queue=pdf)", False),
        ("app.send_task('other.export', queue='pdf')", False),
        ("channel.queue_declare(queue='pdf')", False),
        ("export.apply_async(queue='pdf'", False),
    ],
)
def test_the_queue_of_a_call_is_found_and_not_taken(tmp_path, call, is_found):
    files = {**SHOP, "shop/views.py": call, "tests/a.py": "export.apply_async(queue='test')"}
    reading = read(write(tmp_path, files))
    assert reading.queues_of_calls == ({"pdf": "shop/views.py"} if is_found else {})
    assert not reading.queues
