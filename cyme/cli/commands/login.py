"""``cyme login``: stores a token in a context."""

from __future__ import annotations

from collections.abc import Collection

import click

from cyme.base.text.invitations import Guest, invitation_in, is_invitation
from cyme.base.text.urls import CLUSTER_SERVER_NAME
from cyme.base.text.words import counted
from cyme.cli import environment
from cyme.cli.commands.context import checked_address, from_anywhere
from cyme.cli.exits import BadUsage
from cyme.cli.files import read_text
from cyme.cli.given import warn_of_ignored
from cyme.cli.logins import store_authority, stored_authority, write_config
from cyme.cli.options import command, option
from cyme.cli.session import CommandSession
from cyme.client.addresses import LOOPBACK, may_be_token
from cyme.client.client import Client
from cyme.client.connections import Connections
from cyme.client.contexts import Config, Context, read_config
from cyme.client.pinning import pinned
from cyme.values import replace

_DEFAULT_NAME = "default"


@command(
    "login",
    "Log in to a cluster, and make it the current context. An invitation needs nothing else: the "
    "command verifies the cluster, and stores its authority and its branches. With a URL, the "
    "command asks for a token without echoing it, and tests it.",
    """
    cyme login TOKEN                            the line of 'cyme invite' or 'cyme-branch init'
    cyme login https://cyme-a:8443              asks for the token, as the context 'default'
    cyme login --context prod https://cyme-a:8443
    pass show cyme | cyme login --context prod --token-stdin
    """,
)
@click.argument("url", metavar="[TOKEN|URL]", required=False)
@option("--token-stdin", "Read the token from standard input.")
@option(
    "--ca FILE",
    "Certificates to trust instead of the system's.  [default: CYME_CA]",
    type=click.Path(exists=True, dir_okay=False),
)
@option("--no-check", "Store the token without testing it.")
def login(
    session: CommandSession, url: str | None, token_stdin: bool, ca: str | None, no_check: bool
) -> None:
    if url is not None and url.startswith("cyme_") and "." not in url and ":" not in url:
        _accept_invitation(session, url)
        return
    token = read_text("-").strip() if token_stdin else None
    if token is not None and is_invitation(token):
        _accept_invitation(session, token)
    else:
        _store_token(session, url or session.given.url, token, ca, is_checked=not no_check)


def _accept_invitation(session: CommandSession, text: str) -> None:
    try:
        invitation = invitation_in(text, Guest.PERSON)
    except ValueError as exc:
        raise BadUsage(str(exc)) from None
    warn_of_ignored("ca", "no_check")
    config = read_config()
    with pinned(invitation.urls, invitation.fingerprint) as branch:
        # The invitation works once, so everything that can fail here comes before its use.
        ca = store_authority(branch.authority, invitation.fingerprint)
        name = session.given.context or _name_for(config, (branch.authority, *branch.earlier))
        config.with_context(name, Context(), use=True)
        made = branch.redeem(invitation.secret)
    urls = tuple(dict.fromkeys((branch.address.url, *made.urls)))
    app = config.contexts.get(name, Context()).app
    stored = Context(urls, made.token, ca, app, CLUSTER_SERVER_NAME)
    write_config(config.with_context(name, stored, use=True))
    session.info(f"You are logged in as {made.name}, with the role {made.role}.")
    session.info(f"The context {name} has {counted(len(urls), 'URL')}, and is the current context.")
    session.info(f"The page is at {urls[0]}/admin/, and its certificate's authority is {ca}.")


def _name_for(config: Config, authorities: Collection[str]) -> str:
    """Return the context of the same cluster, or a free name; another token must not be lost."""
    same = (
        name
        for name, each in config.contexts.items()
        if each.server_name and stored_authority(each.ca) in authorities
    )
    names = (_DEFAULT_NAME, *(f"cluster-{n}" for n in range(2, len(config.contexts) + 2)))
    return next(same, None) or next(name for name in names if name not in config.contexts)


def _store_token(
    session: CommandSession, url: str | None, token: str | None, ca: str | None, *, is_checked: bool
) -> None:
    config = read_config()
    usual = _DEFAULT_NAME if url else config.current or _DEFAULT_NAME
    name = session.given.context or usual
    before = config.contexts.get(name, Context())
    if not url and not before.urls:
        raise BadUsage("Name the URL or the invitation. Use: cyme login URL, or cyme login TOKEN.")
    address = checked_address(url or before.urls[0])
    if not address.is_secure and address.host not in LOOPBACK:
        session.warn(
            f"The connection to {address.url} is not encrypted: anyone in between can read the "
            "token and use it. Use https if Cyme serves TLS."
        )
    after = replace(before, urls=(address.url,) if url else before.urls)
    if ca or not (before.server_name and address.url in before.urls):
        kept = None if before.server_name else before.ca
        ca = from_anywhere(ca or environment.variable("CYME_CA")) or kept
        after = replace(after, ca=ca, server_name=None)
    token = _asked_token(address.url) if token is None else token
    if not may_be_token(token):
        raise BadUsage("That is not a token.")
    if is_checked:
        tokens = {address.url: token}
        connections = Connections([address], tokens, ca=after.ca, server_name=after.server_name)
        with Client(transport=connections, timeout_s=session.timeout_s) as client:
            client.cluster()
        session.info(f"{address.url} accepts the token.")
    write_config(config.with_context(name, replace(after, token=token), use=True))
    session.info(f"It is stored in the context {name}, which is now the current context.")


def _asked_token(url: str) -> str:
    if not environment.may_ask():
        raise BadUsage("There is no terminal to ask on; send the token to --token-stdin.")
    return str(click.prompt(f"Token for {url}", hide_input=True, err=True)).strip()
