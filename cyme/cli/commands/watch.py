"""``cyme watch``: becomes a branch that monitors the workers of a broker."""

from __future__ import annotations

import hashlib
import os
import sys
from collections.abc import Sequence
from pathlib import Path

import click

from cyme.brokers.keys import broker_key
from cyme.cli import environment
from cyme.cli.exits import BadUsage
from cyme.cli.options import command, option
from cyme.cli.session import Session
from cyme.models.records import Broker
from cyme.settings import kinds
from cyme.store.files import usual_state_dir

_VARIABLES = ("CYME_BROKER", "CELERY_BROKER_URL")


@command(
    "watch",
    "Monitor the workers of a broker without managing them, and serve the page until Ctrl-C. The "
    "command finds the workers and their queues, and switches their task events on. It needs no "
    "code of the application. Without BROKER_URL it reads CYME_BROKER or CELERY_BROKER_URL, which "
    "keeps a password out of the shell's history. Options after -- go to cyme-branch.",
    """
    cyme watch redis://localhost:6379/0
    CELERY_BROKER_URL=amqp://user:password@rabbit/shop cyme watch --port 5555
    cyme watch redis://localhost -- --require-token --allowed-host ops.example.com
    """,
)
@click.argument("words", nargs=-1, metavar="[BROKER_URL] [-- OPTION...]")
@option("--port N", "Serve the page on this port.  [default: 8000]", type=click.IntRange(0, 65535))
def watch(session: Session, words: Sequence[str], port: int | None) -> None:
    given = [word for word in words[:1] if not word.startswith("-")]
    url = _broker_url(given[0] if given else session.given.broker)
    # Each broker gets its own cluster and directory. So the history survives a restart or a new
    # password, and this branch never takes over the instances of another one on the machine.
    name = f"watch-{hashlib.sha256(broker_key(Broker(url)).encode()).hexdigest()[:8]}"
    # These are variables, so that options after -- take precedence.
    variables = {"CYME_CLUSTER": name, **environment.whole(), "CYME_BROKER": url}
    if state_dir := session.given.state_dir:
        variables["CYME_STATE_DIR"] = state_dir
    state = variables.get("CYME_STATE_DIR") or usual_state_dir(variables)
    if state is not None:
        variables.setdefault("CYME_INSTANCE_DIR", str(Path(state) / "watch" / name))
    if port is not None:
        variables["CYME_ADDRESS"] = f":{port}"
    # The new program replaces this one, so a password leaves the process list. -P keeps a module in
    # the current directory, such as a project's celery.py, from shadowing a library.
    arguments = [sys.executable, "-P", "-m", "cyme.branch", "--watch", *words[len(given) :]]
    os.execve(sys.executable, arguments, variables)  # noqa: S606 - this interpreter


def _broker_url(given: str | None) -> str:
    url = given or next(filter(None, map(environment.variable, _VARIABLES)), None)
    if url is None:
        raise BadUsage(
            "Name the broker, as in 'cyme watch redis://localhost:6379/0', or set CYME_BROKER or "
            "CELERY_BROKER_URL."
        )
    try:
        return kinds.broker.parse(url)
    except ValueError as exc:
        raise BadUsage(f"The broker's URL cannot be used: {exc}.") from None
