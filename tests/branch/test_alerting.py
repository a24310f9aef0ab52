import os

import pytest

from cyme.branch.alerting import alert_secret, sender_of, thresholds_of
from cyme.branch.settings import Settings
from cyme.errors import SettingsError

SECRET = b"0123456789abcdef"


def in_file(path, content=SECRET + b"\n", mode=0o600):
    path.write_bytes(content)
    path.chmod(mode)
    return Settings(alert_secret_file=path)


def test_the_secret_comes_from_its_file_or_the_environment_and_is_forgotten(tmp_path, monkeypatch):
    monkeypatch.delenv("CYME_ALERT_SECRET", raising=False)
    assert alert_secret(Settings()) is None
    assert alert_secret(in_file(tmp_path / "secret")) == SECRET
    monkeypatch.setenv("CYME_ALERT_SECRET", "a secret of the environment")
    assert alert_secret(Settings()) == b"a secret of the environment"
    assert "CYME_ALERT_SECRET" not in os.environ
    monkeypatch.setenv("CYME_ALERT_SECRET", "a secret of the environment")
    assert alert_secret(in_file(tmp_path / "secret")) == SECRET
    assert "CYME_ALERT_SECRET" not in os.environ


def test_a_secret_that_is_none_is_refused_and_not_shown(tmp_path):
    for settings, words in [
        (in_file(tmp_path / "short", b"hush"), "openssl rand"),
        (in_file(tmp_path / "open", mode=0o640), "chmod 600"),
        (Settings(alert_secret_file=tmp_path), "cannot be read"),
        (Settings(alert_secret_file=tmp_path / "other"), "cannot be read"),
    ]:
        with pytest.raises(SettingsError, match=words) as caught:
            alert_secret(settings)
        assert "hush" not in str(caught.value)
        assert SECRET.decode() not in str(caught.value)


def test_depths_are_for_all_queues_and_for_those_of_a_name():
    assert thresholds_of(Settings()).of("any") == 10_000
    given = thresholds_of(Settings(alert_depths=((None, 5), ("big", 500), ("any", 0))))
    assert [given.of(queue) for queue in ("other", "big", "any")] == [5, 500, 0]
    assert thresholds_of(Settings(alert_depths=(("big", 500),))).of("other") == 10_000


def test_the_log_warns_when_alerts_are_not_signed(caplog):
    caplog.set_level("INFO")
    sender_of("http://a.example/x", secret=SECRET)
    assert caplog.text == ""
    sender_of("http://a.example/x", secret=None)
    assert "alerts are sent without a signature" in caplog.text


def test_a_secret_that_an_editor_saved_is_the_same(tmp_path):
    settings = in_file(tmp_path / "secret")
    (tmp_path / "secret").write_bytes(b"\xef\xbb\xbf" + SECRET + b"\r\n")
    assert alert_secret(settings) == SECRET
