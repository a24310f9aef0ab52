"""Leaves out an addition that turns out not to fit its Celery, in place of ending the worker.

The names in Celery's code do not show all that an addition needs. The rest shows when the worker
first uses its broker. The worker then withdraws the addition, and connects again without it.

An error counts only if its kind is that of a missing name or another signature, and if Cyme's code
has raised it or a side part has caused it. So an error that would end a plain worker still does.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from traceback import walk_tb
from typing import Any

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life import lifecycle

_MISMATCHES = (AttributeError, ImportError, TypeError)
_OWN_PACKAGE = __name__.partition(".")[0]  # the small wheel renames it


class Withdrawals:
    """The installed additions.

    Args:
        owners: The name of an addition by each module or package that only it uses.
        on_withdrawn: Gets the name of an addition, and the reason.
    """

    def __init__(self, owners: Mapping[str, str], on_withdrawn: Callable[[str, str], None]) -> None:
        self.hooks: dict[str, Hooks] = {}
        self._owners = owners
        self._on_withdrawn = on_withdrawn

    def withdraw_cause_of(self, error: Exception) -> str:
        """Withdraw the addition that has caused an error, and return its name; empty if none."""
        name = self._cause_of(error)
        if name:
            self.hooks[name].life.stop_consuming()  # while the addition still subscribes
            self.hooks.pop(name).withdraw()
            self._on_withdrawn(name, f"its use raised {error_text(error)}")
        return name

    def _cause_of(self, error: Exception) -> str:
        modules = [it.f_globals.get("__name__", "") for it, _ in walk_tb(error.__traceback__)]
        if modules[-1].partition(".")[0] != _OWN_PACKAGE and lifecycle.__name__ not in modules:
            return ""
        for module in reversed(modules):
            name = self._owners.get(module) or self._owners.get(module.rpartition(".")[0])
            if name:
                return name if name in self.hooks else ""
        return ""


class WithdrawingConsumer:
    """A mixin for Celery's ``Consumer``, whose blueprint runs each connection to its end."""

    cyme_withdrawals: Withdrawals
    blueprint: Any
    connection_errors: tuple[type[Exception], ...]

    def start(self) -> None:
        self.blueprint.start = partial(self._run_connection, self.blueprint.start)
        super().start()  # type: ignore[misc]

    def _run_connection(self, start: Callable[[Any], None], consumer: Any) -> None:
        try:
            start(consumer)
        except _MISMATCHES as exc:
            name = self.cyme_withdrawals.withdraw_cause_of(exc)
            if not name:
                raise
            # Celery then cleans up as after any lost connection.
            raise self.connection_errors[0](f"Cyme connects again without {name}") from None
