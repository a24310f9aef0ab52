"""``cyme-list-branches``: the ids of a cluster's branches, as JSON."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from typing import NoReturn

from cyme.cli.discovery import choose
from cyme.client import Client
from cyme.errors import CymeError

PROGRAM = "cyme-list-branches"
LISTING_TIMEOUT_S = 10.0

_REFUSED = 1
_USAGE = 2

_ABOUT = """\
Print the ids of the branches of a cluster as a JSON list.

This program finds the cluster as 'cyme' does. 'cyme context show' shows which one, and why.
"""


def main() -> NoReturn:
    sys.exit(run(sys.argv[1:]))


def run(arguments: Sequence[str]) -> int:
    """Print the ids, and return the exit code: 0, 1 if no branch answers, 2 for bad options."""
    given = _parser().parse_args(arguments)
    if given.limit is not None and given.limit < 0:
        return _complain("--limit takes a whole number, 0 or more.", _USAGE)
    try:
        chosen = choose(None, None)
    except CymeError as exc:
        return _complain(exc.detail, _USAGE)
    try:
        url, *others = chosen.need_urls()
        with Client(
            url,
            urls=others,
            token=chosen.tokens,
            ca=chosen.ca,
            server_name=chosen.server_name,
            timeout_s=LISTING_TIMEOUT_S,
        ) as client:
            ids = _ids(client, given.broker)
    except CymeError as exc:
        return _complain(exc.detail, _REFUSED)
    sys.stdout.write(json.dumps(ids[: given.limit]) + "\n")
    return 0


def _ids(client: Client, broker: str | None) -> list[str]:
    """Return the sorted ids. With a broker, return only branches that own instances on it."""
    if broker is None:
        return sorted(client.branches)
    from cyme.base.text.urls import masked, normal  # noqa: PLC0415 - only for --broker

    broker_url = masked(normal(broker))
    return sorted(
        {
            instance.branch
            for instance in client.instances.all()
            if instance.broker is not None and instance.broker.url == broker_url
        }
    )


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        PROGRAM, description=_ABOUT, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "-b",
        "--broker",
        metavar="URL",
        help="list only the branches that own instances on this broker",
    )
    parser.add_argument("-l", "--limit", metavar="N", type=int, help="print at most this many ids")
    return parser


def _complain(what: str, code: int) -> int:
    sys.stderr.write(f"{PROGRAM}: {what}\n")
    return code


if __name__ == "__main__":
    main()
