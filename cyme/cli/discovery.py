"""Chooses the branch that a command talks to, and records the reason.

The order is: the login that ``cyme.client.logins`` reads; a branch of this user that runs on this
machine, or for root the service; a Cyme on port 8000, such as a service of another user.

A token is sent only to its own URLs: ``CYME_TOKEN`` to named URLs or to a branch of this user, a
context's token to the context's URLs, and the administrator's token in a branch's directory to that
branch. Any program of any user may listen on port 8000, so it gets no token. Until it has answered
as a Cyme, it gets only a ping.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from cyme.cli.environment import variable, whole
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.client.addresses import DEFAULT_URL, LOOPBACK, address_of, may_be_token
from cyme.client.logins import read_login
from cyme.errors import CymeError

if TYPE_CHECKING:
    from cyme.branch.registry import RunningBranch

#: The time that a program on port 8000 has to answer as a Cyme, in seconds.
PING_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class Chosen:
    """The branches that a command talks to, and the reason for the choice."""

    urls: tuple[str, ...]  # branches of one cluster, the preferred one first
    why: str
    tokens: Mapping[str, str] = field(repr=False)  # by URL
    token_from: str
    ca: str | None
    app: str | None
    context: str | None
    server_name: str | None = None

    def need_urls(self) -> tuple[str, ...]:
        """Return the URLs, or explain how to get a branch if there is none."""
        if not self.urls:
            raise CommandFailed(
                f"Cyme was not found: {self.why}. Start it with 'cyme watch BROKER_URL' or "
                "'cyme-branch'. If it has its own --state-dir, give the same --state-dir or set "
                "CYME_STATE_DIR. If it runs elsewhere, give --url (such as --url :8001) or set "
                "CYME_URL.",
                Exit.UNREACHABLE,
            )
        return self.urls


def choose(url: str | None, context: str | None, state_dir: str | None = None) -> Chosen:
    """Return the branches to talk to, given ``--url``, ``--context`` and ``--state-dir``."""
    if url is not None and context is not None:
        raise BadUsage("Give --url or --context, not both.")
    if state_dir is not None and url is None and context is None:
        url = ""  # an option takes precedence over variables and the current context
    login = read_login(whole(), url=url, context=context)
    if login.urls:
        urls = login.urls
        why = login.why
        nearby = _on_this_machine(login.urls, state_dir)
    else:
        nearby, why = _nearby(state_dir)
        urls = tuple(nearby)
        if not urls and state_dir is None:  # --state-dir asks for a particular branch
            urls = (DEFAULT_URL,) if _is_cyme(DEFAULT_URL) else ()
            why += f", and {'a' if urls else 'no'} Cyme answers at {DEFAULT_URL}"
            if urls and login.token:
                urls = ()
                why += f". To send CYME_TOKEN there, set CYME_URL={DEFAULT_URL}"
    tokens: Mapping[str, str]
    if login.token:
        tokens = dict.fromkeys(urls, login.token)
        token_from = login.token_from
    else:
        tokens, token_from = _tokens_of(nearby)
    if not all(map(may_be_token, tokens.values())):
        raise BadUsage(f"The token from {token_from} contains invalid characters.")
    ca = login.ca
    if not (ca or login.server_name):
        ca = next((branch.ca for branch in nearby.values()), None)
    return Chosen(urls, why, tokens, token_from, ca, login.app, login.context, login.server_name)


def _nearby(state_dir: str | None) -> tuple[Mapping[str, RunningBranch], str]:
    """Return the local branches of this user's first cluster, and the reason for the choice."""
    running = _running(state_dir)
    if not running:
        return (
            {},
            f"no watch or branch of this user runs with the state directory {_state(state_dir)}",
        )
    first = next(iter(running.values()))
    which = f", the first of {len(running)}" if len(running) > 1 else ""
    same = {url: branch for url, branch in running.items() if branch.cluster == first.cluster}
    return same, f"{first.id!r} runs on this machine{which}"


def _is_cyme(url: str) -> bool:
    from cyme.client.client import Client  # noqa: PLC0415 - only without a local branch

    try:
        with Client(url, timeout_s=PING_TIMEOUT_S, retries=0) as client:
            return client.ping()
    except CymeError:
        return False


def _on_this_machine(urls: Sequence[str], state_dir: str | None) -> Mapping[str, RunningBranch]:
    """Return this user's local branches among the URLs."""
    urls_by_address = {_address(url): url for url in urls}
    if not any(host == "loopback" for host, _ in urls_by_address):
        return {}
    running = _running(state_dir).items()
    return {
        urls_by_address[_address(url)]: branch
        for url, branch in running
        if _address(url) in urls_by_address
    }


def _tokens_of(branches: Mapping[str, RunningBranch]) -> tuple[Mapping[str, str], str]:
    """Return the tokens by URL, and the file of the first token."""
    tokens = {url: token for url, branch in branches.items() if (token := branch.token)}
    return tokens, next((str(branches[url].token_file) for url in tokens), "")


def _state(given: str | None) -> Path | None:
    from cyme.branch import registry  # noqa: PLC0415 - only for local branches

    return Path(given).expanduser().absolute() if given else registry.state_dir(whole())


def _running(state_dir: str | None) -> Mapping[str, RunningBranch]:
    """Return the branches of this user that run on this machine and serve HTTP, by URL."""
    from cyme.branch import registry  # noqa: PLC0415 - only for local branches

    state = _state(state_dir)
    branches = registry.running(state) if state is not None else []
    if not branches and state_dir is None and variable("CYME_STATE_DIR") is None:
        # The service's directory is readable for its user and for root.
        branches = registry.running(registry.SERVICE_STATE_DIR)
    return {address_of(branch.url).url: branch for branch in branches if branch.url}


def _address(url: str) -> tuple[str, int]:
    """Return a URL's host and port. All loopback names count as one host."""
    address = address_of(url)
    return ("loopback" if address.host in LOOPBACK else address.host, address.port)
