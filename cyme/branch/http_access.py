"""Turns the settings of access into the API's policy and the tokens that they give."""

from __future__ import annotations

from collections.abc import Callable

from cyme.api.access.policy import AccessPolicy, TrustedProxy
from cyme.base.text.decoding import decoded
from cyme.branch.settings import Loaded, Settings, kinds
from cyme.errors import SettingsError
from cyme.models.access import Caller, digest_of

_OF_PROXY = ("proxy-role", "proxy-user-header", "proxy-groups-header")
_TOKEN_FILE_BYTES_MAX = 1024


def check_access(loaded: Loaded) -> None:
    """Refuse settings that would leave a branch more open or more closed than they say."""
    settings = loaded.settings
    sources = loaded.sources
    if "basic-auth" in sources and not settings.basic_auth:
        raise SettingsError(f"{sources['basic-auth']}: it names no user; write NAME:PASSWORD.")
    if settings.admin_token and settings.admin_token_file:
        raise SettingsError(f"{sources['admin-token-file']}: {sources['admin-token']} is set too.")
    secrets = [secret for *_, secret in settings.app_tokens]
    if secrets and len({*secrets, given_admin_token(settings)}) <= len(secrets):
        raise SettingsError(f"{sources['app-token']}: each token must differ from all others.")
    for key in _OF_PROXY:
        if key in sources and not settings.trusted_proxies:
            raise SettingsError(f"{sources[key]}: it needs --trusted-proxy.")
    if settings.trusted_proxies and not settings.proxy_roles:
        raise SettingsError(
            f"{sources['trusted-proxy']}: give the proxy's users a role, as in --proxy-role "
            "ops=operator, or --proxy-role '*=viewer' for all of them."
        )


def given_admin_token(settings: Settings) -> str | None:
    """Return the administrator's token that the settings have or name; None if they do not."""
    path = settings.admin_token_file
    if path is None:
        return settings.admin_token
    try:
        with path.open("rb") as file:
            return kinds.token.parse(decoded(file.read(_TOKEN_FILE_BYTES_MAX)).strip())
    except OSError as exc:
        raise SettingsError(f"--admin-token-file: {path} cannot be read: {exc.strerror}.") from exc
    except ValueError as exc:
        raise SettingsError(f"--admin-token-file: {path} has no token: {exc}.") from None


def with_app_tokens(
    settings: Settings, others: Callable[[str], Caller | None]
) -> Callable[[str], Caller | None]:
    """Return a function that authenticates the tokens of ``--app-token``, and then all others."""
    callers = {
        digest_of(secret): Caller(role, f"{app}-{role.label}", app=app)
        for app, role, secret in settings.app_tokens
    }
    return lambda secret: callers.get(digest_of(secret)) or others(secret)


def access_policy(settings: Settings) -> AccessPolicy:
    proxy = TrustedProxy(
        networks=settings.trusted_proxies,
        roles=settings.proxy_roles,
        user_header=settings.proxy_user_header,
        groups_header=settings.proxy_groups_header,
    )
    return AccessPolicy(
        logins=settings.basic_auth,
        proxy=proxy if settings.trusted_proxies else None,
        is_read_only=settings.read_only,
        is_public=settings.public and not settings.require_token,
        is_like_flower=settings.flower,
    )
