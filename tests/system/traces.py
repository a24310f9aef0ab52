"""Takes a snapshot of all that a command could change: servers, databases and files."""

import json
import shutil
import sqlite3
import subprocess
from contextlib import closing
from hashlib import sha256
from urllib.parse import urlsplit

import pytest
import redis

#: Running branches and workers change these by themselves: remote control, events and the lease.
_TRAFFIC = ("pidbox", "celeryev", "cyme.schedules.", "cyme.events", "unacked_mutex", ".turn")

#: The same for the files of a branch; its records are compared by their content.
_RUNNING = (
    ".log",
    "events.jsonl",
    "tasks.sqlite",
    "history",
    "audit.sqlite",
    "errors.msgpack",
    "cyme.sqlite",
    "applications",
    "cluster",
    "outlived.json",
    "addresses.json",
    ".said",
)


def _is_traffic(name):
    return any(part in name for part in _TRAFFIC)


def _members(client, key, *, with_times):
    members = client.zrange(key, 0, -1, withscores=True)
    return dict(members) if with_times else set(dict(members))


def of_redis(url):
    with redis.Redis.from_url(url) as client:
        read = {
            b"string": client.get,
            b"list": lambda key: client.lrange(key, 0, -1),
            b"set": client.smembers,
            b"hash": client.hgetall,
            # Living workers renew the times of their marks and of their unacknowledged messages.
            b"zset": lambda key: _members(client, key, with_times=not key.startswith(b"unacked")),
        }
        keys = [key for key in client.scan_iter() if not _is_traffic(key.decode())]
        return {key.decode(): read.get(client.type(key), client.dump)(key) for key in keys}


def of_rabbitmq(url):
    """Return the queues with their messages and consumers, and the bindings of all exchanges."""
    program = shutil.which("rabbitmqctl") or shutil.which("rabbitmqctl", path="/usr/sbin")
    if program is None:
        pytest.skip("there is no rabbitmqctl")
    host = urlsplit(url).path.strip("/") or "/"

    def listed(*arguments):
        command = [program, "-q", "-p", host, "--formatter", "json", *arguments]
        rows = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
        return [row for row in rows if not _is_traffic(str(row))]

    queues = listed("list_queues", "name", "messages", "consumers", "arguments")
    bindings = listed("list_bindings", "source_name", "destination_name", "routing_key")
    return {**{row["name"]: row for row in queues}, **{str(row): True for row in bindings}}


def of_database(path):
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as database:
        return dict.fromkeys(database.iterdump(), True)


def of_files(directory, besides=()):
    paths = {str(path.relative_to(directory)): path for path in directory.rglob("*")}
    return {
        name: sha256(path.read_bytes()).hexdigest() if path.is_file() else "directory"
        for name, path in paths.items()
        if not any(part in name for part in besides)
    }


def of_branch(branch):
    return {
        **of_database(branch.directory / "cyme.sqlite"),
        **of_files(branch.directory, besides=_RUNNING),
        "workers": sorted(each.pid for each in branch.worker_processes()),
    }


def differences(before, after):
    """Return what differs between two snapshots, each of which has a map for each place."""
    return {
        (place, name): (before[place].get(name), after[place].get(name))
        for place in before
        for name in before[place].keys() | after[place].keys()
        if before[place].get(name) != after[place].get(name)
    }
