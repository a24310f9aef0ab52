"""Which application a project has, where the evidence is mixed."""

import pytest

from cyme.cli.exits import BadUsage
from cyme.cli.project.modules import locate
from cyme.cli.project.reading import Purpose, Request, read_project
from cyme.cli.project.tree import search
from tests.cli.dev.projects import read, write

APP = "app = Celery('shop')\n"
SHOP = {"shop/__init__.py": "", "shop/celery.py": APP}
BARE = {"shop/__init__.py": "", "shop/jobs.py": APP}
ENTRY = "from shop.jobs import app\nweb = create_app()  # for celery\n"
OLD_SERVICE = "services:\n  old: {command: celery -A gone worker, profiles: [old]}"


@pytest.mark.parametrize(
    ("files", "name"),
    [
        ({**SHOP, "airflow.cfg": "", "start": "celery -A shop worker"}, "airflow celery worker"),
        ({**SHOP, "compose.yml": OLD_SERVICE}, "shop.celery:app"),
        ({**SHOP, "Procfile": "w: celery -A $MODULE worker"}, "shop.celery:app"),
        ({"shop.py": APP, "a/b/c/d/tool.py": APP}, "shop:app"),
        ({"shop.py": f"web.celery = Celery()\n{APP}"}, "shop:app"),
        ({"src/__init__.py": "", "src/shop.py": APP}, "src.shop:app"),
        ({"src/jobs/run.py": APP}, "jobs.run:app"),
        ({f"backend/{name}": text for name, text in SHOP.items()}, "shop.celery:app"),
        ({**BARE, "shop/jobs.py": "app = Celery(broker=URL)", "run.py": ENTRY}, "shop.jobs:app"),
        ({**BARE, "run.py": "from shop.jobs import app  # celery\n"}, "shop.jobs:app"),
        ({**BARE, "run.py": "web = create_app()  # no celery\n"}, "shop.jobs:app"),
    ],
)
def test_the_strongest_evidence_names_the_application(tmp_path, files, name):
    assert read(write(tmp_path, files)).application.celery_app == name


def test_a_directory_of_a_larger_project_has_its_own_application(tmp_path):
    write(tmp_path, {"pyproject.toml": "", "shop/app.py": APP, "blog/app.py": APP})
    reading = read_project(search(tmp_path), Request(tmp_path / "shop", {}, Purpose.DEV))
    assert reading.application.file == tmp_path / "shop/app.py"
    assert reading.application.workdir == tmp_path / "shop"
    assert reading.directories == [tmp_path / "shop", tmp_path]


def test_a_named_application_keeps_the_known_variables_of_its_procfile(tmp_path):
    write(tmp_path, {**SHOP, "Procfile": "w: ID=$DYNO COLOUR=red celery -A shop worker"})
    assert read(tmp_path, celery_app="shop").application.env == {"COLOUR": "red"}


def test_of_two_modules_with_one_name_that_which_creates_an_application_is_meant(tmp_path):
    tree = search(write(tmp_path, {"a/jobs.py": "import celery", "b/jobs.py": APP}))
    assert locate(tree, "jobs", tmp_path).file == tmp_path / "b/jobs.py"


def test_the_directory_of_the_project_is_no_module_of_it(tmp_path):
    assert locate(search(write(tmp_path, {"celery.py": APP})), "shop", tmp_path) is None


def test_an_application_that_imports_another_does_not_hide_it(tmp_path):
    own = f"from jobs import app as other\n{APP}"
    files = {**SHOP, "shop/celery.py": own, "jobs.py": APP, "start": "celery -A shop worker"}
    assert read(write(tmp_path, files)).candidates == [
        "the application in jobs.py; -A jobs:app takes it"
    ]


def test_an_import_names_only_the_other_applications_that_have_a_command(tmp_path):
    commands = {"Procfile": "w: celery -A shop worker", "start": "celery -A jobs worker"}
    write(tmp_path, {**SHOP, "jobs.py": APP, "tool.py": APP, **commands})
    assert read(tmp_path, {}, Purpose.IMPORT).candidates == [
        "the application in start; --workers-from start takes it"
    ]


@pytest.mark.parametrize(
    ("purpose", "advice"),
    [
        (Purpose.IMPORT, "Name the files to import"),
        (Purpose.DEPLOY, "Name it with celery_app=MODULE"),
        (Purpose.DEV, "cyme dev -A shop"),
    ],
)
def test_each_command_says_in_its_own_options_how_to_name_an_application(tmp_path, purpose, advice):
    with pytest.raises(BadUsage, match=advice):
        read(tmp_path, {}, purpose)
