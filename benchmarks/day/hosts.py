"""The rules of a set-up's host, as the settings of Redis and the definitions of RabbitMQ."""

from __future__ import annotations

import math
from typing import Any

from tests.support.days import Setup

#: The user of the workers, if they may not do everything.
USER = "shop"
PASSWORD = "made-up"
DEAD_LETTERS = "dead-letters"

#: Hosts of Redis keep these for themselves.
_BLOCKED_COMMANDS = ("-@admin", "-client", "-config", "-info", "-memory", "-keys")
#: The queues are the application's, and the direct ones, without which no instance starts.
_CELERY_KEYS = ("~q[0-9]*", "~dq.*", "~_kombu.*", "~unacked*", "~*.pidbox*")
_REDIS_NAMES = {
    "all": ("~*", "&*"),
    "celery": (*_CELERY_KEYS, "~celeryev.*", "&*"),
    "no-events": (*_CELERY_KEYS, "&/0.celery.pidbox"),
}
_AMQP_NAMES = {
    "all": ".*",
    "celery": r"^(q\d+|dq\..*|amq\.default|.*\.pidbox|celeryev.*)$",
    "no-events": r"^(q\d+|dq\..*|amq\.default|.*\.pidbox)$",
}
_POLICIES = {
    "reject-publish": {"max-length": 8_000_000, "overflow": "reject-publish"},
    "dead-letters": {"dead-letter-exchange": DEAD_LETTERS},
}


def is_restricted(setup: Setup) -> bool:
    return setup.permissions != "all" or setup.blocks_commands


def redis_arguments(setup: Setup) -> list[str]:
    """Return the arguments of the server."""
    commands = ("+@all", *(_BLOCKED_COMMANDS if setup.blocks_commands else ()))
    user = (USER, "on", f">{PASSWORD}", *_REDIS_NAMES[setup.permissions], *commands)
    return ["--timeout", str(math.ceil(setup.idle_limit_s)), "--user", *user]


def rabbitmq_definitions(setup: Setup) -> dict[str, Any]:
    """Return what the server imports as it starts, which spares the slow ``rabbitmqctl``."""
    users = {"guest": ("guest", ".*"), USER: (PASSWORD, _AMQP_NAMES[setup.permissions])}
    definitions: dict[str, Any] = {
        "vhosts": [{"name": "/"}],
        "users": [
            {"name": name, "password": password, "tags": ""}
            for name, (password, _) in users.items()
        ],
        "permissions": [
            {"user": name, "vhost": "/", "configure": names, "write": names, "read": names}
            for name, (_, names) in users.items()
        ],
    }
    if policy := _POLICIES.get(setup.policy):
        everywhere = {"vhost": "/", "pattern": ".*", "apply-to": "queues"}
        definitions["policies"] = [{"name": "host", "definition": policy, **everywhere}]
    return definitions
