"""Workers become apps with their parameters and interpreters, and secrets stay out of the file."""

import pytest

from cyme.base.text.urls import MASK
from cyme.cli.importing.fleets import import_files
from cyme.cli.importing.services import Service
from cyme.worker_protocol import system

WORKER = "celery -A shop worker -c 1"


def executable(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


@pytest.mark.parametrize(
    ("options", "has_default"), [("", True), ("-c 3", False), ("-P solo", False)]
)
def test_a_worker_without_a_concurrency_keeps_a_process_for_each_core(
    imported, options, has_default
):
    worker = imported({"Procfile": f"w: celery -A shop worker {options}"}).workers["w"]
    assert worker.get("default_concurrency") == (system.processors() if has_default else None)


def test_a_known_wrapper_is_no_command_of_an_application(imported):
    result = imported({"Procfile": "w: nice celery worker"})
    assert result.workers == {}
    assert "names no application" in result.notes


def test_an_unknown_program_is_a_wrapper_if_a_variable_names_the_application(imported):
    worker = imported({"Procfile": "w: CELERY_APP=shop tracer celery worker"}).workers["w"]
    assert worker["celery_app"] == "shop"
    assert "worker_command" not in worker


def test_a_script_behind_env_is_read(imported):
    files = {"Procfile": "w: env A=1 ./start", "start": f"#!/bin/sh\n{WORKER}"}
    assert imported(files).workers["w"]["env"] == {"A": "1"}


def test_a_service_without_a_command_says_so(imported):
    result = imported({"compose.yaml": "services: {w: {image: shop}}"})
    assert "the file has no command for it" in result.notes


def test_a_service_that_is_left_out_keeps_only_the_notes_on_missing_variables(imported):
    unit = "[Service]\nEnvironmentFile=HERE/gone\nLimitNOFILE=1\nExecStart=/bin/celery ${ARGS}"
    notes = imported({"w.service": unit}).notes
    assert "are missing" in notes
    assert "LimitNOFILE" not in notes


def test_a_worker_that_needs_no_look_has_no_notes_and_nothing_to_stop():
    service = Service(origin="here", name="w", commands=[WORKER.split()], workdir="/srv/shop")
    result = import_files([], {}, given={"python": "/srv/python"}, more=[service])
    assert (result.notes, result.stop_workers) == ({}, [])


def test_a_virtual_environment_and_a_plain_value_of_a_container_get_no_note(imported):
    service = f"{{command: {WORKER}, environment: {{VIRTUAL_ENV: /venv, MODE: live, DATA: /d}}}}"
    notes = imported({"compose.yaml": f"services: {{w: {service}}}"}).notes
    assert "Check DATA: a path" in notes
    assert "VIRTUAL_ENV" not in notes


def test_an_excluded_queue_is_not_consumed(imported):
    assert imported({"Procfile": f"w: {WORKER} -Q a,b -X b"}).workers["w"]["queues"] == ["a"]


def test_a_queue_with_a_name_that_cyme_refuses_is_not_declared(imported):
    result = imported({"Procfile": f"w: {WORKER} -Q mails,a:b"})
    assert list(result.apps["shop"].queues) == ["mails"]


def test_a_parameter_that_needs_a_variable_is_kept_unchecked(imported):
    result = imported({"Procfile": "w: celery -A $MODULE worker"})
    assert "${MODULE}" in result.text


def test_a_parameter_that_a_branch_would_refuse_is_left_out(imported):
    result = imported({"Procfile": f"w: {WORKER} -b nonsense"})
    assert "broker" not in result.workers["w"]
    assert "broker is left out" in result.notes


def test_a_worker_whose_application_a_branch_would_refuse_is_left_out(imported):
    result = imported({"Procfile": "w: celery -A 'no module!' worker"})
    assert result.workers == {}
    assert "It is left out: celery_app" in result.notes


@pytest.mark.parametrize(
    ("command", "python"),
    [
        (f"/srv/bin/python3.12 -m {WORKER}", "/srv/bin/python3.12"),
        (f"PATH=bin:/srv/bin {WORKER}", "/srv/bin/python"),
        (f"HERE/tools/{WORKER}", "/opt/python3.11"),
        (f"HERE/venv/{WORKER}", "/srv/venv/bin/python"),
        (f"HERE/.local/bin/{WORKER}", None),
        (WORKER, None),
    ],
)
def test_the_interpreter_is_the_one_that_runs_celery(imported, tmp_path, command, python):
    executable(tmp_path / "tools/celery", "#!/opt/python3.11\n")
    executable(tmp_path / "venv/celery", "#!/srv/shop/../venv/bin/python\n")
    assert imported({"Procfile": f"w: {command}"}).workers["w"].get("python") == python


@pytest.mark.parametrize("beat", ["celery -A bank beat", "cd /elsewhere && celery -A shop beat"])
def test_a_beat_of_other_code_gets_an_app_of_its_own(imported, beat):
    apps = imported({"Procfile": f"w: {WORKER}\nb: {beat}"}).apps
    assert [bool(app.follows_beat) for app in apps.values()].count(True) == 1
    assert not apps["shop"].follows_beat


def test_a_beat_that_is_turned_off_is_not_followed(imported):
    programs = f"[program:w]\ncommand={WORKER} -B\nautostart=false"
    assert not imported({"supervisord.conf": programs}).apps["shop"].follows_beat


def test_an_instance_does_not_repeat_the_parameters_of_its_app(imported):
    app = imported({"Procfile": f"w: {WORKER}"}).apps["shop"]
    assert "celery_app" not in app.instances["w"]


def test_a_secret_in_a_note_is_masked(imported):
    files = {"Procfile": f"w: opensesame1 && {WORKER}"}
    notes = imported(files, environ={"DB_PASSWORD": "opensesame1"}).notes
    assert f"The command {MASK} is left out" in notes


@pytest.mark.parametrize(
    ("value", "environ"),
    [("eu-production-1", {"STAGE": "production"}), ("a-blue-one", {"DB_PASSWORD": "blue"})],
)
def test_a_value_that_contains_no_long_secret_stays_in_the_file(imported, value, environ):
    assert value in imported({"Procfile": f"w: ZONE={value} {WORKER}"}, environ=environ).text


def test_a_public_variable_stays_in_the_file_although_it_is_from_a_file_of_variables(imported):
    files = {"Procfile": f"w: {WORKER}", ".env": "DJANGO_SETTINGS_MODULE=shop.settings"}
    assert "shop.settings" in imported(files).text


def test_a_url_loses_only_its_password_although_that_is_a_known_secret(imported):
    files = {"Procfile": f"w: DB=postgres://ann:opensesame1@db/shop {WORKER}"}
    text = imported(files, environ={"DB_PASSWORD": "opensesame1"}).text
    assert "@db/shop" in text
    assert "opensesame1" not in text
