"""The Python client: a cluster as objects, over the HTTP API of any of its branches.

    >>> from cyme import Client
    >>> client = Client("http://127.0.0.1:8000")
    >>> app = client.add("foo")
    >>> worker = app.instances.add("w1", queues=[app.queues.add("tasks")])

The client imports only the standard library.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from cyme.client.apps import App, Apps
    from cyme.client.branches import Branch, ClusterTokens, Move, Token, Tokens
    from cyme.client.client import Client
    from cyme.client.commands import Command, CommandResult, Commands
    from cyme.client.errors import (
        BadReply,
        BrokerRefused,
        ClientError,
        Conflict,
        ConnectionFailed,
        Fault,
        Forbidden,
        InvalidRequest,
        Misdirected,
        NotAuthenticated,
        NotFound,
        NotSupported,
        PreconditionFailed,
        ReleaseFailed,
        ServerFailed,
        TaskPending,
        Timeout,
        TooLarge,
        Unavailable,
    )
    from cyme.client.events import Event, Row
    from cyme.client.info import Info, plain
    from cyme.client.instances import Instance, Instances
    from cyme.client.limits import Limit, Limits
    from cyme.client.logs import LogStream
    from cyme.client.messages import Reply, Request, Transport
    from cyme.client.queues import Consumers, Queue, Queues
    from cyme.client.releases import Code, Release, Releases, SettingChange
    from cyme.client.scaling import GroupScaling, Scaling
    from cyme.client.schedules import NextRun, PastRun, Schedule, Schedules
    from cyme.client.sections import Written
    from cyme.client.streams import EventStream
    from cyme.client.tasks import Task, TaskResult

__all__ = [
    "Client",
    "App", "Apps", "Instance", "Instances", "Queue", "Queues", "Consumers",
    "Schedule", "Schedules", "NextRun", "PastRun", "Release", "Releases", "SettingChange",
    "Branch", "ClusterTokens", "Move", "Token", "Tokens", "Task", "TaskResult",
    "Scaling", "GroupScaling", "Code", "Limit", "Limits", "Written",
    "Command", "CommandResult", "Commands",
    "Event", "EventStream", "Row", "LogStream", "Info", "plain",
    "Reply", "Request", "Transport",
    "ClientError", "BadReply", "BrokerRefused", "Conflict", "ConnectionFailed", "Fault",
    "Forbidden", "InvalidRequest", "Misdirected", "NotAuthenticated", "NotFound",
    "NotSupported", "PreconditionFailed", "ServerFailed", "TaskPending", "Timeout", "TooLarge",
    "Unavailable", "ReleaseFailed",
]  # fmt: skip

#: The module of each name except the errors. Imports are lazy, so the command starts quickly.
_MODULES = {
    "apps": ("App", "Apps"),
    "branches": ("Branch", "ClusterTokens", "Move", "Token", "Tokens"),
    "client": ("Client",),
    "events": ("Event", "Row"),
    "info": ("Info", "plain"),
    "instances": ("Instance", "Instances"),
    "limits": ("Limit", "Limits"),
    "commands": ("Command", "CommandResult", "Commands"),
    "logs": ("LogStream",),
    "messages": ("Reply", "Request", "Transport"),
    "queues": ("Consumers", "Queue", "Queues"),
    "releases": ("Code", "Release", "Releases", "SettingChange"),
    "scaling": ("GroupScaling", "Scaling"),
    "schedules": ("NextRun", "PastRun", "Schedule", "Schedules"),
    "sections": ("Written",),
    "streams": ("EventStream",),
    "tasks": ("Task", "TaskResult"),
}
_WHERE = {name: module for module, names in _MODULES.items() for name in names}


def __getattr__(name: str) -> Any:
    """Import a name on first use."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    attribute = getattr(import_module(f"{__name__}.{_WHERE.get(name, 'errors')}"), name)
    globals()[name] = attribute
    return attribute


def __dir__() -> list[str]:
    """Return all public names, including those that are not imported yet."""
    return sorted({*globals(), *__all__})
