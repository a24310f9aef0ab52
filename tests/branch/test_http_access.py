"""The settings of access: what they accept, and that their secrets stay out of all messages."""

from pathlib import Path

import pytest

from cyme.branch.base import open_tokens
from cyme.branch.http_access import access_policy, check_access, given_admin_token, with_app_tokens
from cyme.branch.settings import describe, load
from cyme.errors import SettingsError
from cyme.models.access import Caller, Role

TOKEN = "hush-0123456789abcdef-0123456789abcdef"


def loaded_from(flags=None, **variables):
    environ = {f"CYME_{name.upper()}": str(value) for name, value in variables.items()}
    loaded = load(flags or {}, environ, here=Path("/nowhere"))
    check_access(loaded)
    return loaded


@pytest.mark.parametrize(
    ("text", "prefix"),
    [("flower", "/flower"), ("/flower", "/flower"), ("/a/b/", "/a/b"), ("/", "")],
)
def test_a_prefix_is_read_with_and_without_slashes(text, prefix):
    assert loaded_from(url_prefix=text).settings.url_prefix == prefix


def test_the_token_of_an_app_has_its_role_there_and_is_never_shown():
    loaded = loaded_from(app_token=f"shop:viewer:{TOKEN},blog:admin:{TOKEN}:2")
    authenticate = with_app_tokens(loaded.settings, {"stored": Caller(Role.ADMIN, "ann")}.get)
    assert authenticate(TOKEN) == Caller(Role.VIEWER, "shop-viewer", app="shop")
    assert authenticate(f"{TOKEN}:2") == Caller(Role.ADMIN, "blog-admin", app="blog")
    assert (authenticate("stored").name, authenticate(TOKEN[1:])) == ("ann", None)
    assert "hush" not in f"{describe(loaded)} {loaded}"


def test_passwords_may_have_colons_and_are_never_shown():
    loaded = loaded_from(basic_auth="ann:hush:1,234:hush, bob:hush", admin_token=TOKEN)
    assert loaded.settings.basic_auth == (("ann", "hush:1"), ("234", "hush"), ("bob", "hush"))
    assert "hush" not in f"{describe(loaded)} {loaded} {access_policy(loaded.settings)}"
    warnings = loaded_from({"basic-auth": ("ann:hush",), "admin-token": TOKEN}).warnings
    assert [each.split()[0] for each in warnings] == ["--admin-token", "--basic-auth"]
    assert "hush" not in str(warnings)


@pytest.mark.parametrize(
    ("variables", "words"),
    [
        ({"url_prefix": "a/../b"}, "is not a path"),
        ({"url_prefix": 'a"b'}, "is not a path"),
        ({"basic_auth": "ann:hush,hush"}, "a name and a password"),
        ({"basic_auth": ":"}, "a name and a password"),
        ({"basic_auth": ","}, "names no user"),
        ({"admin_token": "hush"}, "32 to 128"),
        ({"admin_token": "hush" * 10}, "random"),
        ({"admin_token": TOKEN, "admin_token_file": "/token"}, "is set too"),
        ({"app_token": TOKEN}, "APP:ROLE:TOKEN"),
        ({"app_token": f"shop:{TOKEN}"}, "APP:ROLE:TOKEN"),
        ({"app_token": f":viewer:{TOKEN}"}, "APP:ROLE:TOKEN"),
        ({"app_token": "shop:viewer:$(KEDA_TOKEN)"}, "32 to 128"),
        ({"app_token": f"shop:viewer:{TOKEN}", "admin_token": TOKEN}, "must differ"),
        ({"app_token": f"shop:viewer:{TOKEN},blog:admin:{TOKEN}"}, "must differ"),
        ({"trusted_proxy": "127.0.0.1"}, "give the proxy's users a role"),
        ({"trusted_proxy": "proxy.example"}, "is no IP address"),
        ({"proxy_role": "ops=operator"}, "needs --trusted-proxy"),
        ({"proxy_role": "ops=boss"}, "viewer, support, operator, admin"),
        ({"proxy_user_header": "X_User"}, "not the name of a header"),
    ],
)
def test_a_faulty_setting_stops_the_start(variables, words):
    with pytest.raises(SettingsError, match=words) as refusal:
        loaded_from(**variables)
    assert "hush" not in str(refusal.value)


def test_a_required_token_takes_precedence_over_public():
    assert access_policy(loaded_from(public=1).settings).is_public
    closed = access_policy(loaded_from(public=1, require_token=1).settings)
    assert not closed.is_public


def test_a_given_token_replaces_the_administrators_at_each_start(tmp_path):
    kept = tmp_path / "admin.token"
    other = open_tokens(tmp_path, None).create("ann", Role.VIEWER)
    generated = kept.read_text().strip()
    (tmp_path / "given").write_text(f"{TOKEN}\n")
    given = given_admin_token(loaded_from(admin_token_file=tmp_path / "given").settings)
    for _ in range(2):
        tokens = open_tokens(tmp_path, given)
        assert tokens.authenticate(TOKEN) == Caller(Role.ADMIN, "admin")
        assert (tokens.authenticate(generated), tokens.authenticate(other).name) == (None, "ann")
        assert kept.read_text() == f"{TOKEN}\n"


def test_a_file_without_a_token_stops_the_start(tmp_path):
    settings = loaded_from(admin_token_file=tmp_path / "given").settings
    with pytest.raises(SettingsError, match="cannot be read"):
        given_admin_token(settings)
    (tmp_path / "given").write_text("\n")
    with pytest.raises(SettingsError, match="has no token"):
        given_admin_token(settings)
