"""``cyme import`` writes what ``cyme apply`` reads, and overwrites nothing unasked."""

from cyme.cli.files import read_variables
from cyme.cli.root import run
from cyme.client import fleet


def test_the_command_writes_two_files_and_protects_existing_ones(tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "Procfile").write_text("web: gunicorn x\nworker: celery -A shop worker -B")
    (tmp_path / ".env").write_text('STRIPE="it\'s s3cret"')

    assert run(["import", "Procfile", "--env-file", ".env"]) == 2
    assert (tmp_path / ".env").read_text().startswith("STRIPE=")
    assert run(["import", "Procfile", "-f", "fleet.toml", "--env-file", "fleet.env"]) == 0

    printed = "".join(capfd.readouterr())
    assert "s3cret" not in printed + (tmp_path / "fleet.toml").read_text()
    assert "1. Stop beat" in printed
    assert (tmp_path / "fleet.env").stat().st_mode & 0o077 == 0
    shop = fleet.read("fleet.toml", read_variables("fleet.env")).apps["shop"]
    assert shop.parameters["env"] == {"STRIPE": "it's s3cret"}
