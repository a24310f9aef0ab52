"""Which commands of a project become workers, and what is said of the others."""

import pytest

from cyme.cli.exits import BadUsage
from cyme.cli.project.reading import Purpose
from cyme.cli.project.stated_workers import stated_workers
from tests.cli.dev.projects import read, write

WORKER = "celery -A shop worker"
BEAT = "celery -A shop beat"
SECRET = "hush-hush-1234"


@pytest.fixture
def project(tmp_path):
    """Return a function that reads some files beside an application, as a deploy does."""

    def project(files, **chosen):
        write(tmp_path, {"shop.py": "app = Celery()\n", **files})
        return read(tmp_path, {"API_KEY": SECRET}, Purpose.DEPLOY, **chosen)

    return project


def compose(**commands):
    services = (f"  {name}:\n    command: {command}\n" for name, command in commands.items())
    return f"services:\n{''.join(services)}"


def test_the_lines_of_a_procfile_may_spell_their_application_differently(project):
    reading = project({"Procfile": "a: celery -A pay worker\nb: celery -A pay.celery worker"})
    assert [each.place for each in reading.workers.each] == ["Procfile:a", "Procfile:b"]


def test_the_queues_of_other_applications_and_of_tests_are_not_the_projects(project):
    files = {
        "Procfile": f"a: {WORKER} -Q mails\nb: celery -A blog worker -Q posts",
        "tests/start": f"{WORKER} -Q trials",
    }
    assert project(files).queues == ["mails"]


def test_the_lines_of_another_application_bring_no_settings_and_no_notes(project):
    lines = f"w: {WORKER}\nb: celery -A blog beat -S django\nx: celery -A blog worker --purge"
    workers = project({"Procfile": lines}).workers
    assert (workers.app_parameters, workers.procfile_notes, workers.beat) == ({}, [], "")


def test_a_beat_brings_its_scheduler_also_after_a_worker(project):
    workers = project({"Procfile": f"w: {WORKER}\nb: {BEAT} -S django"}).workers
    assert workers.app_parameters == {"extra_config": "beat_scheduler=django"}


def test_a_beat_alone_is_no_worker(project):
    workers = project({"start": BEAT}).workers
    assert (workers.each, workers.beat) == ([], "start")


def test_a_beat_beside_the_workers_is_not_their_origin(project):
    workers = project({"bin/work": WORKER, "bin/tick": BEAT}).workers
    assert [each.file for each in workers.commands] == ["bin/work", "bin/tick"]
    assert workers.origin == "bin/work"


def test_an_embedded_beat_and_one_of_the_docs_are_no_further_commands(project):
    workers = project({"bin/work": f"{WORKER} -B", "README.md": BEAT}).workers
    assert [each.file for each in workers.commands] == ["bin/work"]


def test_stated_workers_are_from_the_table(project):
    reading = project({"start": WORKER}, workers=stated_workers([{"pool": "solo"}]))
    assert reading.workers.origin == "[tool.cyme]"


def test_the_release_of_a_procfile_counts_also_for_workers_of_another_file(project):
    files = {"Procfile": "release: ./migrate", "compose.yml": compose(release="./x", w=WORKER)}
    assert project(files).workers.release == "./migrate"


def test_a_worker_keeps_only_the_options_of_celery_whose_value_is_known(project):
    workers = project({"start": f"{WORKER} --own=1 --time-limit 9 --include=$MORE"}).workers
    assert workers.each[0].parameters == {"arguments": "--time-limit=9"}
    assert "start: Its command needs $MORE, which no variable sets." in workers.notes
    assert not any("--time-limit" in each for each in workers.notes)


def test_the_shells_own_underscore_is_not_named_as_a_missing_variable(project):
    workers = project({"compose.yml": compose(w=f"{WORKER} -c $_")}).workers
    assert workers.notes == ["compose.yml: -c is left out: its value is not a number."]


def test_only_files_with_a_worker_are_offered_for_workers_from(project):
    with pytest.raises(BadUsage, match=r"These have one: work\.$"):
        project({"work": WORKER, "tick": BEAT}, workers_from="tick")


@pytest.mark.parametrize("file", ["Dockerfile.dev", "ops/variables"])
def test_only_the_images_of_production_give_a_script_its_variables(project, file):
    files = {file: "ENV CELERY_POOL=solo\n", "start": f"{WORKER} -P ${{CELERY_POOL:-threads}}"}
    assert project(files).workers.pool == {"pool": "threads"}


@pytest.mark.parametrize(
    "files",
    [
        {"start": WORKER, "tests/test_work.py": f'"""\n{WORKER} -c 7\n"""'},
        {"start": f'echo "usage: start -c 4"\n{WORKER}'},
        {"start": WORKER, "compose.prod.yml": compose(worker="./start jobs")},
        {"compose.yml": compose(w=WORKER), "up": "run compose.yml -c 4  # with celery"},
        {"compose.yml": compose(w=f"bash -c 'for i in 1 2; do {WORKER} -E; done'")},
        {"Procfile": f"w: {WORKER}\nx: celery worker"},
        {"start": WORKER, "compose.dev.yml": compose(w="celery worker")},
    ],
)
def test_what_is_no_other_worker_is_no_candidate(project, files):
    reading = project(files)
    assert len(reading.workers.each) == 1
    assert reading.candidates == []


def test_a_worker_command_is_unread_only_in_a_file_of_production_that_yields_no_worker(project):
    unclear = "celery worker -Q mails"
    files = {"work": f"{WORKER} -c 2", "all": f"{BEAT}\n{unclear}", "README.md": unclear}
    assert project(files).unread == {"all:2": unclear}


def test_the_broker_of_the_docs_is_not_that_of_the_project(project):
    assert project({"README.md": "CELERY_BROKER_URL=redis://localhost"}).brokers == {}


@pytest.mark.parametrize(
    ("files", "shown"),
    [
        ({"Procfile": f"release: ./migrate {SECRET}"}, lambda it: [it.workers.release]),
        ({"Procfile": f"w: {WORKER} -Q mails/$API_KEY"}, lambda it: it.workers.procfile_notes),
        ({"a": WORKER, "README.md": f"{WORKER} -Q {SECRET}"}, lambda it: it.candidates),
        ({"start": "celery -b redis://:hush@mq worker"}, lambda it: it.unread.values()),
    ],
    ids=["release", "note of a Procfile", "candidate", "unread"],
)
def test_no_secret_is_repeated(project, files, shown):
    text = " ".join(shown(project(files)))
    assert "********" in text
    assert "hush" not in text
