"""``cyme dev`` finds a project's application and interpreter."""

import sys

import pytest

from cyme.cli.exits import BadUsage, Exit
from cyme.cli.project.interpreters import find_python
from tests.cli.dev.projects import read, write

APP = "app = Celery('shop')\n"
MANAGE = "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n"
PACKAGE = {"shop/__init__.py": "", "shop/celery.py": APP}
ENTRY = {"entry.py": "from shop.celery import app\nimport shop.tasks"}
EXAMPLE = {"examples/demo.py": APP, "examples/README.md": "celery -A examples.demo worker"}
AIRFLOW = "services: {w: {command: celery worker, environment: {AIRFLOW__CORE__EXECUTOR: a}}}"
COMPOSE = """\
services:
  worker:
    build: .
    command: celery -A shop worker -Q mails
    environment: {CELERY_BROKER_URL: "redis://redis:6379"}
"""


def find_application(directory, named, environ):
    return read(directory, environ, celery_app=named).application


@pytest.mark.parametrize(
    ("files", "name"),
    [
        (PACKAGE, "shop.celery:app"),
        ({"tasks.py": "queue: Celery = celery.Celery()"}, "tasks:queue"),
        ({"shop/__init__.py": APP}, "shop:app"),
        ({"shop/worker.py": APP}, "shop.worker:app"),
        ({"web.py": "app = Flask('web')\njobs = celery_init_app(app)"}, "web:jobs"),
        ({"make.py": "jobs = create_app().extensions['celery']"}, "make:jobs"),
        ({"web.py": "jobs = create_app().celery_app"}, "web:jobs"),
        ({**PACKAGE, "web.py": "jobs = web.celery"}, "shop.celery:app"),
        ({"tasks.py": f"if DEBUG:\n {APP}else:\n {APP}"}, "tasks:app"),
        ({**PACKAGE, "run.py": f"if __name__ == '__main__':\n {APP}"}, "shop.celery:app"),
        ({**PACKAGE, "README.md": "celery -A shop worker"}, "shop.celery:app"),
        ({**PACKAGE, "README.md": "celery -A renamed worker"}, "shop.celery:app"),
        ({**PACKAGE, "jobs.py": APP, "Makefile": "w:\n\tcelery -A jobs \\\n worker"}, "jobs:app"),
        ({**PACKAGE, **ENTRY, "README.md": "Run `celery -A entry.app worker`."}, "entry.app"),
        ({**ENTRY, "Dockerfile": 'CMD ["celery", "--app=entry", "worker"]'}, "entry"),
        (
            {**PACKAGE, "shop/a.py": "import celery", "README": "celery -A a worker"},
            "shop.celery:app",
        ),
        ({"src/shop.py": APP, "compose.yml": COMPOSE}, "shop"),
        (EXAMPLE, "examples.demo"),
        ({**EXAMPLE, **PACKAGE}, "shop.celery:app"),
        ({**PACKAGE, "compose.yml": COMPOSE.replace("-A shop", "-A app.shop")}, "shop"),
        ({"jobs/requirements.txt": "", "jobs/run.py": f"import jobs.mail\n{APP}"}, "jobs.run:app"),
        ({"tasks.py": APP + "def broken(:\n"}, "tasks:app"),
        ({**PACKAGE, "tests/app.py": APP, "e/pyvenv.cfg": "", "e/app.py": APP}, "shop.celery:app"),
        ({**PACKAGE, "manage.py": MANAGE, "script.py": APP}, "shop.celery:app"),
        ({**PACKAGE, "Procfile": "w: celery -A other worker\nb: celery -A other.x beat"}, "other"),
        ({**PACKAGE, "Procfile": "web: gunicorn shop", "compose.yml": "]["}, "shop.celery:app"),
    ],
)
def test_the_application_is_found(tmp_path, files, name):
    found = find_application(write(tmp_path, files), None, {})
    assert (found.celery_app, found.workdir) == (name, tmp_path)


def test_several_applications_are_listed_and_one_can_be_named(tmp_path):
    write(tmp_path, {**PACKAGE, "jobs.py": APP})
    with pytest.raises(BadUsage, match=r"-A jobs:app \(jobs.py\); -A shop.celery:app"):
        find_application(tmp_path, None, {})
    assert find_application(tmp_path, "jobs", {}).celery_app == "jobs"


@pytest.mark.parametrize("named", [None, "shop"])
def test_a_package_in_src_is_imported_from_there(tmp_path, named):
    found = find_application(write(tmp_path / "src", PACKAGE).parent, named, {})
    assert (found.workdir, found.env) == (tmp_path, {"PYTHONPATH": str(tmp_path / "src")})


@pytest.mark.parametrize(
    ("files", "at_top", "named"),
    [
        (PACKAGE, {}, None),
        (PACKAGE, {}, "shop"),
        ({"shop.py": APP}, {}, None),
        (PACKAGE, {"compose.yml": COMPOSE}, None),
    ],
)
def test_a_project_in_a_subdirectory_runs_there(tmp_path, files, at_top, named):
    backend = write(tmp_path / "backend", {**files, "requirements.txt": ""})
    found = find_application(write(tmp_path, at_top), named, {})
    assert (found.name, found.workdir, found.env) == ("shop", backend, {})


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_script_gives_its_queues(tmp_path, encoding):
    script = "celery -A shop worker \\\r\n -Q a,b -P solo\r\ncelery -A shop worker -Q $OTHER"
    (tmp_path / "run.sh").write_bytes(script.encode(encoding))
    assert read(write(tmp_path, PACKAGE)).queues == ["a", "b"]


def test_django_gets_the_settings_of_manage_py_unless_others_are_chosen(tmp_path):
    backend = write(tmp_path / "backend", {**PACKAGE, "manage.py": MANAGE})
    found = find_application(tmp_path, None, {})
    assert (found.workdir, found.env) == (backend, {"DJANGO_SETTINGS_MODULE": "shop.settings"})
    assert not find_application(tmp_path, None, {"DJANGO_SETTINGS_MODULE": "mine"}).env
    write(backend, {"shop/celery.py": MANAGE + APP})
    assert not find_application(tmp_path, None, {}).env


def test_a_procfile_gives_queues_variables_and_what_its_pools_share(tmp_path):
    worker = "COLOUR=red celery -A shop worker -P threads --time-limit $LIMIT"
    write(tmp_path, {"Procfile": f"a: {worker} -Q mails -c 2\nb: {worker} -Q reports"})
    found = read(tmp_path, {"LIMIT": "9", "COLOUR": "blue"})
    assert (found.queues, found.application.env) == (["mails", "reports"], {"COLOUR": "red"})
    assert found.workers.pool == {"pool": "threads", "--time-limit": "9"}


def test_the_variables_of_a_container_are_left_out(tmp_path):
    found = read(write(tmp_path, {"compose.yaml": COMPOSE}))
    assert (found.application.celery_app, found.queues) == ("shop", ["mails"])
    assert not found.application.env


def test_the_active_environment_comes_first_and_conda_after_that_of_the_project(tmp_path):
    def chosen(**environ):
        return find_python([tmp_path], None, environ).path

    assert chosen() == sys.executable
    for name in ("active", ".venv", "conda"):
        write(tmp_path, {f"{name}/bin/python": ""})
        (tmp_path / name / "bin/python").chmod(0o755)
    assert chosen(VIRTUAL_ENV=str(tmp_path / "active")) == f"{tmp_path}/active/bin/python"
    assert chosen(CONDA_PREFIX=str(tmp_path / "conda")) == f"{tmp_path}/.venv/bin/python"


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ((), "finds no Celery application"),
        (("-A", "shop", "--python", "/no/python"), "/no/python is not a program"),
        (("-a", "shop"), "with -A"),
        (("--debug",), "needs a terminal"),
    ],
)
def test_bad_input_starts_nothing(cli, tmp_path, monkeypatch, arguments, words):
    monkeypatch.chdir(tmp_path)
    assert words in cli("dev", *arguments, code=Exit.USAGE).err


@pytest.mark.parametrize(
    ("files", "name", "variables"),
    [
        ({"airflow.cfg": ""}, "airflow celery worker", {"AIRFLOW_HOME"}),
        ({"dags/etl.py": ""}, "airflow celery worker", set()),
        ({"compose.yml": AIRFLOW}, "airflow celery worker", set()),
        ({"nautobot_config.py": ""}, "nautobot-server celery worker", {"NAUTOBOT_ROOT"}),
        ({"superset_config.py": ""}, "superset.tasks.celery_app:app", {"SUPERSET_CONFIG_PATH"}),
        ({"Procfile": "w: shop-server celery worker"}, "shop-server celery worker", set()),
    ],
)
def test_an_installed_application_is_found_by_its_settings(tmp_path, files, name, variables):
    found = find_application(write(tmp_path, files), None, {})
    assert (found.celery_app, found.is_command, set(found.env)) == (name, " " in name, variables)


def test_a_variable_names_an_installed_application_only_where_the_project_has_none(tmp_path):
    environ = {"AIRFLOW_HOME": "/srv/airflow"}
    assert find_application(tmp_path, None, environ).name == "airflow"
    assert find_application(write(tmp_path, PACKAGE), None, environ).name == "shop"


def test_poetry_is_asked_for_the_environment_of_its_project(tmp_path):
    poetry = f'#!/bin/sh\n[ "$*" = "env info --path" ] && echo {tmp_path}/cache\n'
    programs = {"tools/poetry": poetry, "cache/bin/python": "", "conda/bin/python": ""}
    write(tmp_path, programs)
    for name in programs:
        (tmp_path / name).chmod(0o755)
    environ = {"PATH": f"{tmp_path}/tools", "CONDA_PREFIX": f"{tmp_path}/conda"}
    assert find_python([tmp_path], None, environ).path == f"{tmp_path}/conda/bin/python"
    (tmp_path / "poetry.lock").touch()
    assert find_python([tmp_path], None, environ).path == f"{tmp_path}/cache/bin/python"


def test_poetry_lists_the_environments_of_other_pythons(tmp_path):
    lines = f"echo {tmp_path}/old; echo '{tmp_path}/new (Activated)'"
    poetry = f'#!/bin/sh\n[ "$*" = "env list --full-path" ] || exit 1\n{lines}\n'
    programs = {"tools/poetry": poetry, "old/bin/python": "", "new/bin/python": ""}
    write(tmp_path, {**programs, "poetry.lock": ""})
    for name in programs:
        (tmp_path / name).chmod(0o755)
    found = find_python([tmp_path], None, {"PATH": f"{tmp_path}/tools"})
    assert found.path == f"{tmp_path}/new/bin/python"
    assert found.others == [f"{tmp_path}/old/bin/python"]
