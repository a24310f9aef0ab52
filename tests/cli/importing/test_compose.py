"""Compose files. The expected values are those of ``docker compose config``."""

import pytest

from cyme.cli.importing.services import Unreadable

BASE = """
    services:
      mails:
        image: shop
        command: celery -A shop worker -c 2 -Q ${QUEUE:-mails}
        environment: {DEBUG: 1, MODE: dev}
        env_file: dev.env
        deploy: {replicas: 2}
"""


def mails(imported, over, **files):
    files = {"compose.yaml": BASE, "dev.env": "FILE=1", "prod.yaml": over, **files}
    return imported(files, "compose.yaml", "prod.yaml")


@pytest.mark.parametrize(
    ("settings", "env"),
    [
        ("environment: {MODE: prod}", {"DEBUG": "1", "FILE": "1", "MODE": "prod"}),
        ("environment: !override [MODE=prod]", {"FILE": "1", "MODE": "prod"}),
        ("environment: {DEBUG: !reset null}, env_file: !reset []", {"MODE": "dev"}),
        ("environment: !reset {A: b}, env_file: !override prod.env", {"P": "1"}),
    ],
)
def test_a_later_file_adds_overrides_and_resets(imported, settings, env):
    result = mails(imported, f"services: {{mails: {{{settings}}}}}", **{"prod.env": "P=1"})
    assert result.workers["mails-1"]["env"] == env


@pytest.mark.parametrize(
    ("services", "workers"),
    [
        ("{mails: !reset null}", []),
        ("{mails: {deploy: !reset null}}", ["mails"]),
        ("{mails: !override {image: shop, command: celery -A shop worker}}", ["mails"]),
        ("!override {new: {image: shop, command: celery -A shop worker}}", ["new"]),
    ],
)
def test_tags_apply_at_every_level(imported, services, workers):
    assert list(mails(imported, f"services: {services}").workers) == workers


def test_tags_apply_to_what_a_service_extends_and_to_earlier_documents(imported):
    text = f"""{BASE}
      more: {{extends: mails, environment: !override {{A: b}}, deploy: !reset null}}
    ---
    services: {{mails: {{env_file: !reset []}}}}
    """
    workers = imported({"compose.yaml": text, "dev.env": "FILE=1"}).workers
    assert workers["more"]["env"] == {"A": "b", "FILE": "1"}
    assert workers["mails-2"]["env"] == {"DEBUG": "1", "MODE": "dev"}


def test_a_later_file_keeps_the_context_of_a_build(imported, tmp_path):
    files = {
        "compose.yaml": "services: {w: {build: src, command: celery -A shop worker}}",
        "prod.yaml": "services: {w: {build: {target: prod}}}",
    }
    assert imported(files, *files).workers["w"]["workdir"] == f"{tmp_path}/src"


@pytest.mark.parametrize(
    ("include", "outer", "queue"),
    [
        ("sub/compose.yaml", "", "own"),
        ("sub/compose.yaml", "QUEUE=outer", "outer"),
        ("{path: sub/compose.yaml, env_file: other/.env}", "", "other"),
        ("{path: sub/compose.yaml, project_directory: other}", "", "other"),
    ],
)
def test_an_included_project_has_variables_of_its_own(imported, include, outer, queue):
    files = {
        "compose.yaml": f"include: [{include}]",
        ".env": outer,
        "sub/compose.yaml": BASE.replace("{DEBUG: 1, MODE: dev}", "[QUEUE]"),
        "sub/.env": "QUEUE=own",
        "sub/dev.env": "COPY=${QUEUE:-none}",
        "other/.env": "QUEUE=other",
        "other/dev.env": "COPY=${QUEUE:-none}",
    }
    worker = imported(files).workers["mails-1"]
    assert (worker["queues"], worker["env"]["QUEUE"]) == ([queue], queue)
    assert worker["env"]["COPY"] == ("outer" if outer else "none")


@pytest.mark.parametrize(
    ("active", "is_enabled"),
    [("", False), ("web", False), ("web,a", True), ("b", True), ("*", True)],
)
def test_profiles_decide_what_is_enabled(imported, active, is_enabled):
    files = {"compose.yaml": f"{BASE}        profiles: [a]", ".env": f"COMPOSE_PROFILES={active}"}
    result = mails(imported, "services: {mails: {profiles: [b]}}", **files)
    assert result.workers["mails-1"].get("is_enabled", True) is is_enabled


def test_dollars_and_quotes_in_files_of_variables(imported):
    over = "services: {mails: {env_file: [b.env, {path: raw.env, format: raw}]}}"
    files = {"b.env": 'A=pa$$word\nB="\\$FILE $FILE"', "raw.env": 'RAW="$FILE" # all'}
    env = mails(imported, over, **files).workers["mails-1"]["env"]
    assert (env["A"], env["B"], env["RAW"]) == ("pa$word", "$FILE 1", '"$FILE" # all')


def test_settings_without_a_counterpart_are_named(imported):
    over = """
        services:
          mails:
            user: shop
            hostname: mails
            shm_size: 1g
            restart: always
            volumes: ["media:/media"]
            deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}
        volumes: {media: }
    """
    notes = mails(imported, over).notes
    assert "no counterpart of devices, hostname, named volumes, shm_size." in notes
    assert "It ran as shop" in notes


def test_mounts_that_lead_elsewhere_are_named(imported):
    over = """
        services:
          mails:
            working_dir: /app/shop
            volumes: [".:/app", "./.env:/app/.env", "./prod.yml:/app/config.yml", "/srv/a:/srv/a",
                      "/mnt/share:/out:ro"]
    """
    assert "Nothing is mounted at /app/config.yml, /out;" in mails(imported, over).notes


def test_the_signal_that_celery_remaps_is_no_secret(imported):
    over = "services: {mails: {environment: {REMAP_SIGTERM: SIGQUIT}}}"
    assert 'REMAP_SIGTERM = "SIGQUIT"' in mails(imported, over).text


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("apiVersion: apps/v1\nkind: Deployment\nspec: {}", "a Kubernetes manifest"),
        ("worker: {image: shop, command: celery -A shop worker}", "Helm's values"),
        ("services: {w: {replicaCount: 3, command: celery -A shop worker}}", "Helm's values"),
        ("services: {w: {image: {tag: 1}, command: celery -A shop worker}}", "Helm's values"),
        ("- hosts: all", "not a compose file"),
        ("{{- if .Values.worker }}\nkind: Deployment", "a template of Helm"),
        ("include: [{env_file: x}]", "has no path"),
        ("include: [values.yaml]", "includes or extends itself"),
    ],
)
def test_other_yaml_is_refused_as_what_it_is(imported, text, why):
    with pytest.raises(Unreadable, match=why):
        imported({"values.yaml": text})


def test_the_first_format_of_compose_is_known_by_the_name_of_its_file(imported):
    text = "mails: {image: shop, command: celery -A shop worker}"
    assert list(imported({"docker-compose.yml": text}).workers) == ["mails"]
