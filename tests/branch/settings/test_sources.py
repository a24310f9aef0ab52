import os
from pathlib import Path

import pytest

from cyme.branch.settings import TABLE, describe, load
from cyme.errors import SettingsError

#: For each setting two values, as text and as a settings file has them.
SAMPLES = {
    "address": (":8001", "host:1"),
    "id": ("one", "two"),
    "db": ("postgresql://u@h/one", "mysql://u@h/two"),
    "store": ("postgresql://u@h/one", "postgres://u@h/two"),
    "cluster": ("one", "two"),
    "join": ("one", "two:1"),
    "bind": ("0.0.0.0", "[::]:1"),
    "advertise": ("one.example", "two.example"),
    "takeover": ("11", "off"),
    "alert-url": ("https://a.example/x", "http://b.example"),
    "traces-url": ("http://one:4318/v1/traces", "https://two/"),
    "ping-url": ("https://one.example/ping", "http://two.example/ping"),
    "external-url": ("https://one.example", "http://two.example/cyme"),
    "label": ("zone=a", "zone=b"),
    "broker": ("amqp://one//", "redis://two/0"),
    "result-backend": ("redis://one/1", "redis://two/1"),
    "allowed-host": ("one.example", "two.example"),
    "admin-token": ("0123456789abcdef" * 2, "fedcba9876543210" * 2),
    "app-token": (f"one:viewer:{'0123456789abcdef' * 2}", f"two:admin:{'fedcba9876543210' * 2}"),
    "basic-auth": ("ann:one", "bob:two"),
    "trusted-proxy": ("127.0.0.1", "10.0.0.0/8"),
    "proxy-role": ("one=viewer", "two=admin"),
    "watch-links": ("a=https://one/?q=(a,b) b=https://one/{id}", "a=http://two"),
    "webhook-allow": ("private", "10.0.0.0/8"),
    "usual-address": ("10.0.0.1", "10.0.0.2"),
    "cluster-address": ("one", "two:443"),
    "loglevel": ("debug", "error"),
    "uid": ("1", "2"),
    "gid": ("1", "2"),
    "umask": ("022", "077"),
}
NUMBERS = ("11", "12")
PATHS = ("/one", "/two")


def samples(row):
    if row.key in SAMPLES:
        return SAMPLES[row.key]
    if row.is_switch:
        return "1", "false"
    return PATHS if row.kind.metavar == "PATH" else NUMBERS


def in_toml(row, text):
    written = f'"{text}"' if str in row.kind.file_types else text
    return f"{row.key} = [{written}]" if row.is_list else f"{row.key} = {written}"


@pytest.fixture
def write(tmp_path):
    def write_file(text):
        path = tmp_path / "settings.toml"
        path.write_text(text)
        path.chmod(0o600)
        return path

    return write_file


def load_from(flags=None, environ=None, file=None, here=Path("/nowhere")):
    return load(flags or {}, environ or {}, file=file and str(file), here=here)


def test_everything_has_a_default():
    loaded = load_from()
    assert str(loaded.settings.address) == "127.0.0.1:8000"
    assert loaded.settings.instance_dir == Path("instances")
    assert loaded.settings.sup_interval_s == 10.0
    assert loaded.sources == {}
    assert loaded.file is None
    assert loaded.warnings == ()


@pytest.mark.parametrize("row", TABLE, ids=lambda row: row.key)
def test_a_flag_wins_over_a_variable_and_that_over_the_file(row, write):
    one, two = samples(row)
    three = row.kind.parse(one)
    file = write(in_toml(row, two))

    def value(loaded):
        found = getattr(loaded.settings, row.field)
        return found[0] if row.is_list else found

    flag = (one,) if row.is_list else row.is_switch or one
    from_file = load_from(file=file)
    assert value(from_file) == row.kind.parse(two)
    assert from_file.sources == {row.key: f"{row.key} in {file}"}
    from_variable = load_from(None, {row.env: one}, file)
    assert value(from_variable) == three
    assert from_variable.sources == {row.key: row.env}
    from_flag = load_from({row.key: flag}, {row.env: two}, file)
    assert value(from_flag) == three
    assert from_flag.sources == {row.key: row.flag}


def test_white_space_around_a_value_counts_for_nothing():
    """As where an env file was saved on Windows."""
    environ = {
        "CYME_INSTANCE_DIR": "/lib/cyme\r",
        "CYME_LOGLEVEL": " info",
        "CYME_ADDRESS": ":1 ",
        "CYME_ID": "\r",
        "CYME_JOIN": "a, b:7\r",
    }
    settings = load_from(None, environ).settings
    assert (settings.instance_dir, settings.loglevel) == (Path("/lib/cyme"), "INFO")
    assert (settings.address.port, settings.branch_id) == (1, None)
    assert [str(each) for each in settings.join] == ["a:7700", "b:7"]


def test_a_list_may_be_repeated_and_separated_by_commas():
    flags = load_from({"webhook-allow": ("10.0.0.0/8,private", "a.example")})
    assert flags.settings.webhook_allow == ("10.0.0.0/8", "private", "a.example")
    variable = load_from(None, {"CYME_WEBHOOK_ALLOW": "10.0.0.0/8, private,"})
    assert variable.settings.webhook_allow == ("10.0.0.0/8", "private")


def test_a_file_is_named_by_the_variable_or_lies_in_the_current_directory(write, tmp_path):
    named, found = write("sup_interval = 3"), tmp_path / "cyme.toml"
    found.write_text("sup-interval = 3")
    for loaded, file in (
        (load_from(None, {"CYME_CONFIG": str(named)}), named),
        (load_from(here=tmp_path), found),
    ):
        assert (loaded.settings.sup_interval_s, loaded.file) == (3.0, file)


@pytest.mark.skipif(os.getuid() != 0, reason="only root can give a file away")
def test_a_file_of_somebody_else_is_read_only_when_it_is_named(tmp_path):
    path = tmp_path / "cyme.toml"
    path.write_text("sup-interval = 3")
    os.chown(path, 12345, 12345)
    with pytest.raises(SettingsError, match="belongs to another user"):
        load_from(here=tmp_path)
    assert load_from(file=path).settings.sup_interval_s == 3.0


@pytest.mark.parametrize(
    ("text", "complaints"),
    [
        ("sup-interval 3", ["is not TOML", "line 1"]),
        ("sup-intervall = 3", ["no setting 'sup-intervall'", "Did you mean 'sup-interval'?"]),
        ("[branch]\nid = 'x'", ["no setting 'branch'"]),
        ("sup-interval = '3'", ["sup-interval in ", "it takes a number"]),
        ("sup-interval = true", ["sup-interval in ", "it takes a number"]),
        ("insecure = 1", ["insecure in ", "true or false"]),
        ("capacity = 2.5", ["capacity in ", "a whole number"]),
        ("webhook-allow = 'private'", ["webhook-allow in ", "a list of strings"]),
        ("webhook-allow = [1]", ["webhook-allow in ", "a list of strings"]),
        ("loglevel = 'loud'", ["loglevel in ", "not a log level"]),
        ("loglevel = 3", ["loglevel in ", "text in quotes"]),
        ("uid = 1.5", ["uid in ", "text in quotes", "or a whole number"]),
        ("broker = 'secret'", ["broker in ", "must be a URL"]),
    ],
)
def test_a_complaint_of_the_file_names_it_and_the_key(write, text, complaints):
    path = write(text)
    with pytest.raises(SettingsError) as caught:
        load_from(file=path)
    for complaint in [*complaints, str(path)]:
        assert complaint in str(caught.value)
    assert "secret" not in str(caught.value)


def test_a_file_that_cannot_be_read_is_a_complaint(tmp_path):
    with pytest.raises(SettingsError, match="cannot be read: No such file"):
        load_from(file=tmp_path / "missing.toml")
    with pytest.raises(SettingsError, match=r"--config: .* no such home"):
        load_from(file="~nobody-here/cyme.toml")
    with pytest.raises(SettingsError, match=r"CYME_CONFIG: .* no such home"):
        load_from(None, {"CYME_CONFIG": "~nobody-here/cyme.toml"})
    binary = tmp_path / "binary.toml"
    binary.write_bytes(b"\xff\xff")
    with pytest.raises(SettingsError, match="not UTF-8 text"):
        load_from(file=binary)
    huge = tmp_path / "huge.toml"
    huge.write_bytes(b"#" * (1 << 21))
    with pytest.raises(SettingsError, match="too large"):
        load_from(file=huge)


def test_a_complaint_names_the_flag_or_the_variable():
    with pytest.raises(SettingsError, match=r"^--sup-interval: 'soon' is not a number"):
        load_from({"sup-interval": "soon"})
    with pytest.raises(SettingsError, match=r"^CYME_SUP_INTERVAL: 'soon' is not a number"):
        load_from(None, {"CYME_SUP_INTERVAL": "soon"})
    with pytest.raises(SettingsError, match=r"^\[ADDR\]:PORT: 'x' is not an address"):
        load_from({"address": "x"})


def test_a_password_on_the_command_line_is_warned_of():
    loaded = load_from({"broker": "amqp://user:hushhush@host//"})
    (warning,) = loaded.warnings
    assert "CYME_BROKER" in warning
    assert "hushhush" not in warning
    assert load_from({"broker": "amqp://user@host//"}).warnings == ()
    assert load_from(None, {"CYME_BROKER": "amqp://user:hushhush@host//"}).warnings == ()


def test_a_password_in_a_file_that_others_can_read_is_warned_of(write):
    path = write('broker = "amqp://user:hushhush@host//"')
    assert load_from(file=path).warnings == ()
    path.chmod(0o644)
    (warning,) = load_from(file=path).warnings
    assert f"chmod 600 {path}" in warning


def test_a_slip_in_the_name_of_a_variable_is_warned_of():
    (warning,) = load_from(None, {"CYME_BROKR": "x", "CYME_SOMETHING_ELSE": "y"}).warnings
    assert "Did you mean CYME_BROKER?" in warning
    others = dict.fromkeys(("CYME_URL", "CYME_CA", "CYME_CONTEXT", "CYME_APP", "CYME_DEBUG"), "1")
    assert load_from(None, others).warnings == (), "the command reads these"


def test_no_secret_is_shown():
    url = "amqp://user:hushhush@host//"
    hooks = ("https://hooks.example/services/hushhush", "http://me:hushhush@a/")
    flags = {"broker": url, "result-backend": "redis://:hushhush@h", "db": "mysql://u:hushhush@h/x"}
    loaded = load_from(flags | {"alert-url": hooks, "traces-url": "http://me:pw@t:4318/hushhush"})
    assert "hushhush" not in repr(loaded)
    shown = describe(loaded)
    assert "hushhush" not in str(shown)
    assert (shown["broker"], shown["alert-url"]) == ("amqp://user:********@host//", "2 of them")
    assert shown["traces-url"] == "http://t:4318"
    assert any("CYME_ALERT_URL" in warning for warning in loaded.warnings)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_is_read_as_editors_and_windows_save_it(tmp_path, encoding):
    path = tmp_path / "settings.toml"
    path.write_bytes('id = "branch1"\r\n'.encode(encoding))
    assert load_from(file=path).settings.branch_id == "branch1"


@pytest.mark.parametrize("text", ["10,000", "tasks=1,500", "5,tasks=1,000,000"])
def test_a_number_in_groups_of_three_digits_is_not_taken_for_several(text):
    expected = "^CYME_ALERT_QUEUE_DEPTH: .* could be one number or several"
    with pytest.raises(SettingsError, match=expected):
        load_from(None, {"CYME_ALERT_QUEUE_DEPTH": text})
    given = load_from(None, {"CYME_ALERT_QUEUE_DEPTH": "500, tasks=10000,mail=5"})
    assert given.settings.alert_depths == ((None, 500), ("tasks", 10000), ("mail", 5))
