"""The readers recognize each format, follow its details, and refuse what is out of bounds."""

import os
from pathlib import Path

import pytest

from cyme.cli.importing import fleets, services, shell, supervisord, texts
from cyme.cli.importing.files import Format, format_of, services_in
from cyme.cli.importing.services import Sources, Unreadable, interpolated

WORKER = "celery -A shop worker"


@pytest.fixture
def read(tmp_path):
    """Write a file, and return its services."""

    def run(name, text):
        (tmp_path / name).write_text(text)
        return services_in([tmp_path / name], Sources({}))

    return run


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("README.md", "[Service]\nExecStart=celery", Format.TEXT),
        ("worker.j2", "[Service]\nExecStart=celery", Format.SYSTEMD),
    ],
)
def test_a_unit_is_known_by_its_section_unless_a_document_quotes_it(name, text, expected):
    assert format_of(Path(name), text) is expected


def test_a_procfile_of_any_name_may_have_comments_and_empty_lines(read):
    [service] = read("processes", f"# the workers\n\nmails: {WORKER}\n")
    assert service.name == "mails"


def test_a_pipe_is_not_read(tmp_path):
    os.mkfifo(tmp_path / "Procfile")
    with pytest.raises(Unreadable, match="is not a regular file"):
        Sources({}).text(tmp_path / "Procfile")


def test_a_file_of_more_than_a_mebibyte_is_refused(tmp_path):
    (tmp_path / "Procfile").write_text("#" * (services.FILE_BYTES_MAX + 1))
    with pytest.raises(Unreadable, match="is larger than 1 MiB"):
        Sources({}).text(tmp_path / "Procfile")


def test_an_alternative_value_replaces_only_a_variable_that_is_set():
    assert interpolated("${A:+yes}|${B:+yes}", {"A": "1"}) == "yes|"


@pytest.mark.parametrize(
    ("word", "value"),
    [
        (r'"a\"b\$c"', 'a"b$c'),
        ('"${NONE:-"a b"}"', "a b"),
        ('"$2"', "second"),
        (r"$'\x41\102'", "AB"),
    ],
)
def test_a_quoted_word_has_its_escapes_defaults_and_arguments(word, value):
    assert shell.expanded(word, shell.arguments(["first", "second"])) == [value]


@pytest.mark.parametrize(
    ("command", "words"),
    [("/bin/run $$A ${A}", ["/bin/run", "$A", "1"]), (":/bin/run ${A}", ["/bin/run", "${A}"])],
)
def test_a_unit_can_keep_a_dollar_sign_from_expansion(read, command, words):
    [service] = read("w.service", f"[Service]\nEnvironment=A=1\nExecStart={command}")
    assert service.commands == [words]


def test_a_directory_among_the_drop_ins_of_a_unit_is_ignored(read, tmp_path):
    (tmp_path / "w.service.d/old.conf").mkdir(parents=True)
    [service] = read("w.service", "[Service]\nExecStart=/bin/run")
    assert service.commands == [["/bin/run"]]


def test_only_the_directories_that_a_unit_has_get_a_note(read):
    [service] = read("w.service", "[Service]\nLogsDirectory=shop\nExecStart=/bin/run")
    assert [note.split()[0] for note in service.notes] == ["LogsDirectory"]


def test_only_programs_and_groups_of_supervisord_count_as_such(read):
    [service] = read("supervisord.conf", f"[other:x]\nprograms=w\n[program:w]\ncommand={WORKER}")
    assert (service.name, service.stop) == ("w", "supervisorctl stop 'w:*'")


@pytest.mark.parametrize(
    ("count", "why"), [("1001", "numprocs is over 1000"), ("many", "numprocs is not a number")]
)
def test_a_program_with_a_bad_number_of_processes_is_left_out(imported, count, why):
    result = imported({"supervisord.conf": f"[program:w]\ncommand={WORKER}\nnumprocs={count}"})
    assert result.workers == {}
    assert why in result.notes


def test_too_many_includes_are_refused(imported, monkeypatch):
    monkeypatch.setattr(supervisord, "_INCLUDES_MAX", 1)
    with pytest.raises(Unreadable, match="includes more than 1 files"):
        imported({"supervisord.conf": "[include]\nfiles=*.ini", "a.ini": "", "b.ini": ""})


def test_too_many_workers_are_refused(imported, monkeypatch):
    monkeypatch.setattr(fleets, "INSTANCES_MAX", 1)
    with pytest.raises(Unreadable, match="more than 1 workers"):
        imported({"Procfile": f"a: {WORKER}\nb: {WORKER}"})


def test_a_text_gives_at_most_a_hundred_commands(tmp_path):
    (tmp_path / "README.md").write_text(f"{WORKER}\n" * 101)
    assert len(list(texts.services(tmp_path / "README.md", Sources({})))) == 100


def test_a_trailing_comma_hides_no_queues_in_a_text(tmp_path):
    (tmp_path / "README.md").write_text(f"{WORKER} -Q mails,")
    [service] = texts.services(tmp_path / "README.md", Sources({}))
    assert not service.hides_queues


@pytest.mark.parametrize(
    ("settings", "workdir"),
    [
        ("volumes: ['./src:/code']", "/code"),
        ("build: ., volumes: ['./data:/data', '.:/project']", "/project"),
    ],
)
def test_the_directory_of_a_container_is_guessed_from_its_mounts(read, settings, workdir):
    [service] = read("compose.yaml", f"services: {{w: {{{settings}}}}}")
    assert service.workdir == workdir


@pytest.mark.parametrize("count", ["1001", "many"])
def test_a_service_with_a_bad_number_of_replicas_is_left_out(imported, count):
    result = imported({"compose.yaml": f"services: {{w: {{command: {WORKER}, scale: {count}}}}}"})
    assert result.workers == {}
    assert "replicas is not a number up to 1000" in result.notes


def test_an_empty_setting_of_a_service_gets_no_note(read):
    [service] = read("compose.yaml", "services: {w: {ports: [], dns: a}}")
    assert "Cyme has no counterpart of dns." in service.notes


def test_an_empty_service_and_a_reset_item_are_left_out(read):
    [service] = read("compose.yaml", "services: {old: null, w: {command: [a, !reset b, c]}}")
    assert service.commands == [["a", "c"]]


@pytest.mark.parametrize(
    ("service", "why"),
    [("{extends: base}", "has no service base"), ("celery", "is not a compose file")],
)
def test_a_service_that_compose_would_refuse_is_refused(read, service, why):
    with pytest.raises(Unreadable, match=why):
        read("compose.yaml", f"services: {{w: {service}}}")
