"""What ``cyme watch`` hands to its branch, and which watches share a history."""

import pytest

BROKER = "rediss://127.0.0.1:1/0"


@pytest.fixture
def watch(cli, monkeypatch):
    """Return a function that gives the arguments and the variables of the branch for a line."""
    calls = []
    monkeypatch.setenv("CELERY_BROKER_URL", BROKER)
    monkeypatch.setattr("cyme.cli.main.become_watch", lambda *given: calls.append(given))

    def watch(words):
        cli(f"watch {words}")
        return calls[-1]

    return watch


def test_an_option_for_the_branch_is_not_taken_for_the_broker(watch):
    arguments, variables = watch("-- --require-token")
    assert (arguments[-1], variables["CYME_BROKER"]) == ("--require-token", BROKER)


def test_a_file_of_tls_is_only_a_part_of_the_brokers_url(watch, tmp_path):
    (tmp_path / "ca.pem").touch()
    _, variables = watch("--tls-ca ca.pem")
    assert "ca.pem" in variables["CYME_BROKER"]
    assert "CYME_WATCH_TLS_CA" not in variables


def test_one_name_of_an_application_in_two_projects_has_two_histories(watch, monkeypatch, tmp_path):
    _, first = watch("-A shop")
    (tmp_path / "other").mkdir()
    monkeypatch.chdir(tmp_path / "other")
    _, second = watch("-A shop")
    assert first["CYME_INSTANCE_DIR"] != second["CYME_INSTANCE_DIR"]
