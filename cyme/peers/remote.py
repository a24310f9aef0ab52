"""The ``remote`` decorator, for the methods that other branches can call.

The names, arguments and results of these methods are the wire format, so changing one changes the
protocol. The caller's remaining time travels beside the arguments; a method that needs it takes
``timeout_s``.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeVar, cast, get_type_hints

from msgspec import Struct

from cyme.models.branches import Version

_TIMEOUT: Final = "timeout_s"

Method = TypeVar("Method", bound=Callable[..., object])


class RemoteCall(Struct, frozen=True, dict=True):
    """The signature of a remote method. Its annotations may name classes that follow it.

    Attributes:
        writes: Whether it changes something, so that its outcome is kept for a retry.
        is_idempotent: Whether it may run a second time when the outcome of the first is unknown.
        since: The version that has added it, if the release before that may be in the cluster.
    """

    method: Callable[..., object]
    writes: bool
    is_idempotent: bool
    since: Version | None

    @functools.cached_property
    def _hints(self) -> Mapping[str, Any]:
        return get_type_hints(self.method)

    @functools.cached_property
    def arguments(self) -> Mapping[str, Any]:
        """The types of the arguments by name, without ``timeout_s``."""
        return {name: of for name, of in self._hints.items() if name not in {"return", _TIMEOUT}}

    @functools.cached_property
    def required(self) -> frozenset[str]:
        """The names of the arguments that must be given."""
        parameters = inspect.signature(self.method).parameters
        return frozenset(
            name for name in self.arguments if parameters[name].default is inspect.Parameter.empty
        )

    @property
    def returns(self) -> Any:
        return self._hints["return"]


#: Every remote method by name. A branch imports all its modules before it asks or answers.
CALLS: Final[dict[str, RemoteCall]] = {}


def remote(
    *, writes: bool, is_idempotent: bool = False, since: Version | None = None
) -> Callable[[Method], Method]:
    """Declare a method as callable by other branches.

    Add its object to the ``remote_targets`` of its area in ``api.service``, or to
    ``_answer_other_branches`` in ``branch.hosting.half``.
    """

    def declare(method: Method) -> Method:
        assert method.__name__ not in CALLS, f"two remote methods are named {method.__name__}"
        CALLS[method.__name__] = RemoteCall(method, writes, is_idempotent or not writes, since)
        if _TIMEOUT in inspect.signature(method).parameters:
            return method

        @functools.wraps(method)
        def without_timeout(*args: object, **arguments: object) -> object:
            arguments.pop(_TIMEOUT, None)
            return method(*args, **arguments)

        return cast(Method, without_timeout)

    return declare
