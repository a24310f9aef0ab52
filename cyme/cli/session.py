"""One run of the command: what it talks to, what it says, and what it asks.

Data goes to standard output, words to standard error.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cyme.cli import environment
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint, painted
from cyme.client.addresses import address_of
from cyme.client.calls import TIMEOUT_S, Calls
from cyme.client.errors import ConnectionFailed, Timeout, Unavailable
from cyme.client.messages import path_of

if TYPE_CHECKING:
    from cyme.cli.discovery import Chosen
    from cyme.cli.options import Given
    from cyme.client import Client

#: What is raised while a branch is away for a moment, as when it is restarted.
AWAY = (ConnectionFailed, Timeout, Unavailable)
#: Where a branch asks for a longer wait than this, its reason is told and nobody waits.
GRACE_S = 2.0
#: From so many things on, a script must say that it means it.
MANY = 2


class Session:
    """What a command works with."""

    def __init__(self, given: Given) -> None:
        self.given = given

    # --- what it talks to -------------------------------------------------------------------------

    @cached_property
    def chosen(self) -> Chosen:
        from cyme.cli.discovery import choose  # noqa: PLC0415 - not for what works locally

        return choose(self.given.url, self.given.context, self.given.state_dir)

    @cached_property
    def calls(self) -> Calls:
        """What asks the branch, or its directory."""
        self._log()
        if self.given.local:
            return self.client.calls
        from cyme.client.connections import Connections  # noqa: PLC0415 - only where HTTP is spoken

        chosen = self.chosen
        addresses = [address_of(url) for url in chosen.need_urls()]
        connections = Connections(addresses, chosen.tokens, ca=chosen.ca)
        return Calls(connections, timeout_s=self.timeout_s, retry_after_s_max=GRACE_S)

    @cached_property
    def client(self) -> Client:
        """The client of Python programs, over the same connections."""
        if self.given.local:
            from cyme.branch.offline import open_directory  # noqa: PLC0415 - it loads a whole branch

            given = self.given
            directory = None if given.instance_dir is None else Path(given.instance_dir)
            return open_directory(directory, broker=given.broker, timeout_s=self.timeout_s)
        from cyme.client.client import Client  # noqa: PLC0415 - few commands need it

        return Client(transport=self.calls.transport, timeout_s=self.timeout_s)

    @property
    def url(self) -> str:
        return self.calls.transport.url

    @property
    def timeout_s(self) -> float:
        return self.given.timeout_s or TIMEOUT_S

    @property
    def app(self) -> str | None:
        """The app that the command is about, None if none was named."""
        return self.given.app or (None if self.given.local else self.chosen.app)

    def need_app(self) -> str:
        if self.app is None:
            raise BadUsage("Which app? Name it with -a APP, or set CYME_APP.")
        return self.app

    def check_app(self) -> None:
        """Refuse an empty ``-a`` for what cannot be undone: the variable in it may not be set."""
        if self.given.app == "":
            raise BadUsage("-a is empty; leave it out to mean all apps.")

    def get(self, *segments: str, **query: Any) -> Any:
        """Return what is at a path."""
        return self.calls.value("GET", path_of(*segments), query=query)

    def post(self, *segments: str, **query: Any) -> Any:
        """Have something done, and return the answer."""
        return self.calls.value("POST", path_of(*segments), query=query)

    def delete(self, *segments: str, **query: Any) -> Any:
        """Delete, and return the answer."""
        return self.calls.value("DELETE", path_of(*segments), query=query)

    def close(self) -> None:
        if vars(self).keys() & {"calls", "client"}:  # they are made when something is asked
            self.calls.transport.close()

    # --- what it says -----------------------------------------------------------------------------

    @property
    def width(self) -> int | None:
        """The columns of the terminal that reads the data, None if none does."""
        return environment.width_of(sys.stdout)

    @property
    def colour(self) -> bool:
        return environment.takes_colour(sys.stdout)

    def painted(self, text: str, paint: Paint | None) -> str:
        """Return a part of the data in a colour, where its reader is shown colours."""
        return painted(text, paint, colour=self.colour)

    def out(self, text: str) -> None:
        """Write a line of data."""
        sys.stdout.write(text + "\n")

    def out_lines(self, lines: Iterable[str]) -> None:
        sys.stdout.writelines(line + "\n" for line in lines)

    def flush(self) -> None:
        """Have what was written be read, before something is waited for."""
        sys.stdout.flush()

    def say(self, text: str, paint: Paint | None = None) -> None:
        """Write words for a person."""
        colour = environment.takes_colour(sys.stderr)
        sys.stdout.flush()
        sys.stderr.write(painted(one_line(text), paint, colour=colour) + "\n")
        sys.stderr.flush()

    def warn(self, text: str) -> None:
        """Write words that a person should not miss."""
        self.say(text, Paint.BUSY)

    # --- what it asks -----------------------------------------------------------------------------

    def confirm(self, action: str, count: int) -> None:
        """Go on only if the user means it, as --yes says.

        A person at a terminal is asked. A script is taken at its word for one thing; for more it
        must say --yes.

        Args:
            action: What is going to happen, as ``Delete 3 instances``.
            count: How many things it happens to; for none nobody is asked.
        """
        if self.given.yes or count < 1:
            return
        if environment.may_ask():
            sys.stdout.flush()
            sys.stderr.write(f"{one_line(action)}? [y/N] ")
            sys.stderr.flush()
            answer = sys.stdin.readline()
            if answer.strip().lower() not in {"y", "yes"}:
                raise CommandFailed("Nothing was done.", Exit.REFUSED)
        elif count >= MANY:
            raise CommandFailed(
                f"{action}? There is no terminal to ask on; add --yes to confirm. Nothing was "
                "done.",
                Exit.REFUSED,
            )

    def _log(self) -> None:
        level, logfile = self.given.loglevel, self.given.logfile
        if level is None and logfile is None:
            return
        import logging  # noqa: PLC0415 - only on request

        try:
            logging.basicConfig(
                level=(level or "WARNING").upper(),
                filename=logfile,
                format="%(asctime)s %(levelname)s %(name)s: %(message)s",
            )
        except OSError as exc:
            raise BadUsage(f"{logfile} cannot be written: {exc.strerror}.") from exc


def present(members: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters that were given."""
    return {name: value for name, value in members.items() if value is not None}
