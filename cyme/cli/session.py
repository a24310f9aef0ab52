"""One run of the command: its connection, its output and its prompts.

Data goes to standard output, and messages go to standard error.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cyme.base.runtime.windows import IS_WINDOWS, needs_wsl
from cyme.cli import environment, messages
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint, painted
from cyme.client.addresses import address_of
from cyme.client.calls import DEFAULT_REQUEST_TIMEOUT_S
from cyme.client.errors import ClientError, ConnectionFailed, Timeout, Unavailable

if TYPE_CHECKING:
    from cyme.cli.discovery import Chosen
    from cyme.cli.given import Given
    from cyme.client import Client, Transport

#: The errors of a branch that is briefly unavailable, for example during a restart.
AWAY = (ConnectionFailed, Timeout, Unavailable)
#: If a branch's Retry-After is longer than this, report its reason instead of waiting.
RETRY_WAIT_S_MAX = 2.0
#: A script needs --yes for this many objects or more.
MANY = 2


class CommandSession:
    """A command's options, connection and output.

    Its two clients share their connections and have the same methods. They differ only in how they
    wait:

    ==================  ====================================  ===========================
    client              the branch asks for a long wait       an application is loading
    ==================  ====================================  ===========================
    ``client``          raises the branch's reason            waits, and prints a message
    ``patient_client``  waits, within the command's timeout   waits silently
    ==================  ====================================  ===========================

    A new command uses ``client``, so that its user learns at once why a branch cannot answer.
    ``patient_client`` behaves as ``cyme.Client`` does in a program. It suits work of many requests
    that must not fail halfway, such as ``cyme apply``, and the user's own code in ``cyme shell``.
    """

    def __init__(self, given: Given) -> None:
        self.given = given
        #: The branches that some answer has lacked.
        self.missing_branches: set[str] = set()
        #: How many answers have lacked a part.
        self.lacks = 0

    # --- connection -------------------------------------------------------------------------------

    @cached_property
    def chosen(self) -> Chosen:
        from cyme.cli.discovery import choose  # noqa: PLC0415 - not needed with --local

        return choose(self.given.url, self.given.context, self.given.state_dir)

    @cached_property
    def client(self) -> Client:
        """Sends requests to the branch or, with ``--local``, to its directory."""
        self._log()
        if self.given.local:
            if IS_WINDOWS:
                raise BadUsage(needs_wsl("cyme --local"))
            from cyme.branch.offline import open_directory  # noqa: PLC0415 - it loads a whole branch

            given = self.given
            directory = None if given.instance_dir is None else Path(given.instance_dir)
            return open_directory(directory, broker=given.broker, timeout_s=self.timeout_s)
        from cyme.client.client import Client  # noqa: PLC0415 - some commands ask no branch

        return Client(
            transport=self._connections,
            timeout_s=self.timeout_s,
            retry_after_s_max=RETRY_WAIT_S_MAX,
            on_loading=lambda: self.info("Waiting for the application to load."),
            on_partial=self._note_missing,
        )

    @cached_property
    def patient_client(self) -> Client:
        """The same as ``client``, but it waits silently, as long as a branch asks it to."""
        client = self.client  # it sets up the log, and opens the directory of --local
        if self.given.local:
            return client
        from cyme.client.client import Client  # noqa: PLC0415 - as above

        return Client(
            transport=self._connections, timeout_s=self.timeout_s, on_partial=self._note_missing
        )

    def warn_of_lack(self, warning: str) -> None:
        self.lacks += 1
        self.warn(warning)

    def _note_missing(self, branches: list[str]) -> None:
        self.lacks += 1
        for branch in sorted(set(branches) - self.missing_branches):
            self.missing_branches.add(branch)
            self.warn(f"The branch {branch} did not answer in time, so its part may be missing.")

    @cached_property
    def _connections(self) -> Transport:
        from cyme.client.connections import Connections  # noqa: PLC0415 - not needed with --local

        chosen = self.chosen
        addresses = [address_of(url) for url in chosen.need_urls()]
        return Connections(addresses, chosen.tokens, ca=chosen.ca, server_name=chosen.server_name)

    @property
    def url(self) -> str:
        return self.client.url

    @property
    def timeout_s(self) -> float:
        return self.given.timeout_s or DEFAULT_REQUEST_TIMEOUT_S

    @property
    def app(self) -> str | None:
        """The command's app, or None if none was named."""
        return self.given.app or (None if self.given.local else self.chosen.app)

    @cached_property
    def is_watch(self) -> bool:
        """Whether the command talks to ``cyme watch``; False if that cannot be found out."""
        if self.given.local:
            return False
        try:
            return self.client.is_watch()
        except (ClientError, CommandFailed):
            return False

    @cached_property
    def is_lone_watch(self) -> bool:
        """Whether it is a watch without instances or other branches, whose users know neither."""
        if not self.is_watch:
            return False
        try:
            branches = self.client.all_branches()
        except ClientError:  # the token of one app may not list them
            return False
        return len(branches) == 1 and not branches[0].info.instances

    @cached_property
    def implied_app(self) -> str | None:
        """The app of ``-a``, or else the default one, or else the only app of a watch.

        The only app of a cluster needs its name, because a deploy of another project must not
        replace its code.
        """
        if self.app is not None:
            return self.app
        # An empty -a is probably an unset shell variable.
        names = self.client.apps.all_names() if self.given.app is None and self.is_watch else []
        return names[0] if len(names) == 1 else None

    def need_app(self, argument: str | None = None) -> str:
        """Return the app of a command's argument, or else ``implied_app``."""
        if argument == "":  # probably an unset shell variable
            raise BadUsage("The name of the app is empty.")
        if argument is not None:
            if self.given.app not in {None, argument}:
                self.warn(f"--app has no effect here. The command names the app {argument}.")
            return argument
        if self.implied_app is None:
            raise BadUsage("Which app? Name it with -a APP, or set CYME_APP.")
        return self.implied_app

    def has_app(self, name: str) -> bool:
        """Return whether a word names an app, where the argument for the app may be left out."""
        return name == self.app or name in self.client.apps.all_names()

    def check_app(self) -> None:
        """Refuse an empty ``-a`` in a destructive command: it may be an unset shell variable."""
        if self.given.app == "":
            raise BadUsage("-a is empty; leave it out to mean all apps.")

    def learn_branches(self) -> None:
        """After a command has used the context of an invitation, update that context's URLs."""
        chosen = vars(self).get("chosen")
        if "_connections" in vars(self) and chosen is not None and chosen.server_name:
            from cyme.cli.logins import refresh_urls  # noqa: PLC0415 - only for such contexts

            self.flush()
            refresh_urls(chosen.context, self._connections)

    def close(self) -> None:
        if "client" in vars(self):  # it is created at the first request
            self.client.close()

    # --- output -----------------------------------------------------------------------------------

    @property
    def width(self) -> int | None:
        """The terminal's width, or None if standard output is not a terminal."""
        return environment.width_of(sys.stdout)

    @property
    def colour(self) -> bool:
        return environment.takes_colour(sys.stdout)

    def painted(self, text: str, paint: Paint | None) -> str:
        """Return the text in a colour, if standard output shows colours."""
        return painted(text, paint, colour=self.colour)

    def out(self, text: str) -> None:
        """Write a line of data."""
        sys.stdout.write(text + "\n")

    def out_lines(self, lines: Iterable[str]) -> None:
        sys.stdout.writelines(line + "\n" for line in lines)

    def flush(self) -> None:
        """Flush standard output. Call it before a wait, so that the reader gets the data."""
        sys.stdout.flush()

    def info(self, text: str, paint: Paint | None = None) -> None:
        """Write a message to standard error."""
        messages.info(text, paint)

    def warn(self, text: str) -> None:
        """Write a highlighted message to standard error."""
        self.info(text, Paint.BUSY)

    # --- prompts ----------------------------------------------------------------------------------

    def answer(self, question: str) -> str:
        """Ask on the terminal, and return the answer in lower case."""
        sys.stdout.flush()
        sys.stderr.write(f"{question} ")
        sys.stderr.flush()
        return sys.stdin.readline().strip().lower()

    def confirm(self, action: str, count: int) -> None:
        """Raise ``CommandFailed`` unless the user confirms or gave ``--yes``.

        On a terminal, prompt the user. A script may act on one object without ``--yes``.

        Args:
            action: The action in words, such as ``Delete 3 instances``.
            count: The number of affected objects. Zero needs no confirmation.
        """
        if self.given.yes or count < 1:
            return
        if environment.may_ask():
            if self.answer(f"{one_line(action)}? [y/N]") not in {"y", "yes"}:
                raise CommandFailed("Nothing was done.", Exit.REFUSED)
        elif count >= MANY:
            raise CommandFailed(
                f"{action}? There is no terminal to ask on; add --yes to confirm. Nothing was "
                "done.",
                Exit.REFUSED,
            )

    def _log(self) -> None:
        level = self.given.loglevel
        logfile = self.given.logfile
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
