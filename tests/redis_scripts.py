"""Shows what Redis runs, and checks that scripts declare their keys. Both use ``MONITOR``."""

import codecs
import re
from contextlib import contextmanager
from typing import NamedTuple
from uuid import uuid4

import redis

_LINE = re.compile(rb'\S+ \[(\d+) (.+?)\] (".*)', re.DOTALL)
_WORD = re.compile(rb'"((?:[^"\\]++|\\.)*+)"')


class Command(NamedTuple):
    client: str  # its address, or "lua" inside a script
    name: str
    arguments: list[bytes]


@contextmanager
def recorded_commands(url):
    """Yield a list. After the block, it has the commands that ran in the URL's database."""
    commands, end = [], uuid4().hex.encode()
    with redis.Redis.from_url(url, socket_timeout=60) as client, client.monitor() as monitor:
        yield commands
        client.echo(end)
        while end not in (line := monitor.connection.read_response()):
            database, address, words = _LINE.fullmatch(line).groups()
            if int(database) == monitor.connection.db:
                name, *arguments = (codecs.escape_decode(it)[0] for it in _WORD.findall(words))
                commands.append(Command(address.decode(), name.decode().upper(), arguments))
    own_address = _LINE.fullmatch(line)[2].decode()
    commands[:] = [each for each in commands if each.client != own_address]


@contextmanager
def only_declared_keys(url):
    """Fail if a script of the block touches a key that is not in its ``KEYS``, or if none runs."""
    with recorded_commands(url) as commands:
        yield
    assert any(each.client == "lua" for each in commands), "no script has run"
    undeclared = undeclared_keys(url, commands)
    assert not undeclared, f"scripts touch undeclared keys: {sorted(undeclared)}"


def undeclared_keys(url, commands):
    """Return the name of the command and the key for each undeclared access of a script."""
    declared, undeclared = set(), set()
    with redis.Redis.from_url(url) as client:
        for each in commands:
            if each.client == "lua":
                undeclared |= {(each.name, key) for key in _keys_of(client, each) - declared}
            elif each.name.startswith("EVAL"):
                declared = set(each.arguments[2 : 2 + int(each.arguments[1])])
    return undeclared


def _keys_of(client, command):
    if not command.arguments:
        return set()
    try:
        keys = client.execute_command("COMMAND GETKEYS", command.name, *command.arguments)
    except redis.ResponseError as exc:
        if "no key arguments" not in str(exc):
            raise
        return set()
    return {key.encode() if isinstance(key, str) else key for key in keys}
