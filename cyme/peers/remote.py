"""Remote calls."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping
from typing import Any, TypeVar, cast, get_type_hints

TIMEOUT = "timeout_s"

_MARK = "__remote_writes__"

UseCase = TypeVar("UseCase", bound=Callable[..., object])


class RemoteCall:
    """A use case that a branch performs for another. Its annotations are read at first use.

    Attributes:
        writes: Whether it changes something, so that its outcome is kept for a retry.
    """

    def __init__(self, name: str, method: Callable[..., object]) -> None:
        self.name = name
        self.writes: bool = getattr(method, _MARK)
        self._method = method

    @functools.cached_property
    def _hints(self) -> Mapping[str, Any]:
        return get_type_hints(self._method)

    @functools.cached_property
    def arguments(self) -> Mapping[str, Any]:
        """The types of the arguments by name, without ``timeout_s``."""
        return {name: of for name, of in self._hints.items() if name not in {"return", TIMEOUT}}

    @functools.cached_property
    def required(self) -> frozenset[str]:
        """The names of the arguments that must be given."""
        parameters = inspect.signature(self._method).parameters
        return frozenset(
            name for name in self.arguments if parameters[name].default is inspect.Parameter.empty
        )

    @property
    def returns(self) -> Any:
        return self._hints["return"]


def remote(*, writes: bool) -> Callable[[UseCase], UseCase]:
    """Mark a method as callable by other branches."""

    def mark(use_case: UseCase) -> UseCase:
        takes_time = TIMEOUT in inspect.signature(use_case).parameters
        marked = use_case if takes_time else _without_time(use_case)
        setattr(marked, _MARK, writes)
        return marked

    return mark


def _without_time(use_case: UseCase) -> UseCase:
    @functools.wraps(use_case)
    def performed(*args: object, timeout_s: float = 0.0, **arguments: object) -> object:
        del timeout_s
        return use_case(*args, **arguments)

    return cast(UseCase, performed)


def calls_of(service: type) -> dict[str, RemoteCall]:
    """Return the marked methods of a class, by name."""
    methods = {name: getattr(service, name) for name in dir(service)}
    return {
        name: RemoteCall(name, method) for name, method in methods.items() if hasattr(method, _MARK)
    }
