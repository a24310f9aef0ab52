"""Decides which calls of a task fit its earlier parameters, and not its new ones.

A *signature* is a text with one word for each parameter: the number of its kind, its name, and
``=`` if it has a default. No result names the value of an argument.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Mapping
from inspect import Parameter, Signature
from typing import Final

from msgspec import Struct

from cyme.models.application import Application
from cyme.models.releases.outlines import Call

#: The kinds of parameters, by their numbers.
_KINDS: Final = (
    Parameter.POSITIONAL_ONLY,
    Parameter.POSITIONAL_OR_KEYWORD,
    Parameter.VAR_POSITIONAL,
    Parameter.KEYWORD_ONLY,
    Parameter.VAR_KEYWORD,
)
_POSITIONAL: Final = _KINDS[:2]
_NAMEABLE: Final = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)

#: No parameter has this name, so only ``**kwargs`` takes it.
_ANY_NAME: Final = "any other"


class Narrowed(Struct, frozen=True, kw_only=True):
    """A task whose new signature refuses some calls that the earlier one takes."""

    task: str
    before: str
    after: str

    def new_refusal(self, call: Call) -> str:
        """Return why the new code refuses a call that the earlier code takes; else empty."""
        return "" if refusal(self.before, call) else refusal(self.after, call)

    def refusal_of(self, call: Call | None) -> str | None:
        """Return why the new code refuses a waiting call: empty if not, None if that is unknown."""
        # A sender may describe its arguments in other words, which then fit neither code.
        if call is not None and not refusal(self.before, call):
            return refusal(self.after, call)
        least = (_least(count, self.before, self.after) for count in _counts(self))
        if any(not (refusal(self.before, each) or refusal(self.after, each)) for each in least):
            return None
        return next(_refusals(self))


def narrowed(old: Application, new: Application) -> list[Narrowed]:
    return narrowed_among(dict(old.signatures), dict(new.signatures))


def narrowed_among(before: Mapping[str, str], new: Mapping[str, str]) -> list[Narrowed]:
    changed = (
        Narrowed(task=task, before=before[task], after=after)
        for task, after in new.items()
        if before.get(task, after) != after
    )
    return [each for each in changed if _is_narrower(each)]


def _is_narrower(change: Narrowed) -> bool:
    try:
        return any(_refusals(change))
    except (ValueError, IndexError):  # a worker has sent a text that is no signature
        return False


def refusal(signature: str, call: Call) -> str:
    """Return why a task refuses a call; empty if it takes it."""
    try:
        Signature(_parameters(signature)).bind(
            *range(call.positional), **dict.fromkeys(sorted(call.names))
        )
    except TypeError as exc:
        return str(exc)
    return ""


def call_in(args: str | None, kwargs: str | None) -> Call | None:
    """Read Celery's texts of a message's arguments. Return None if they are hidden or cut."""
    try:
        by_position, by_name = (ast.parse(each or "", mode="eval").body for each in (args, kwargs))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return None
    if not (isinstance(by_position, ast.Tuple | ast.List) and isinstance(by_name, ast.Dict)):
        return None
    names = [_constant(each) for each in by_name.keys]
    is_cut = any(_constant(each) is ... for each in by_position.elts)
    if is_cut or not all(isinstance(each, str) and each.isidentifier() for each in names):
        return None
    return Call(len(by_position.elts), frozenset(map(str, names)))


def _constant(node: ast.expr | None) -> object:
    return node.value if isinstance(node, ast.Constant) else None


def _parameters(signature: str) -> list[Parameter]:
    return [
        Parameter(
            word[1:].rstrip("="),
            _KINDS[int(word[0])],
            default=None if "=" in word else Parameter.empty,
        )
        for word in signature.split()
    ]


def _counts(change: Narrowed) -> range:
    """Return the numbers of positional arguments that the two signatures may treat differently."""
    return range(max(len(change.before.split()), len(change.after.split())) + 2)


def _left(count: int, signature: str) -> list[Parameter]:
    """Return the parameters that a call can still name after some positional arguments."""
    parameters = _parameters(signature)
    filled = [each for each in parameters if each.kind in _POSITIONAL][:count]
    return [each for each in parameters if each.kind in _NAMEABLE and each not in filled]


def _least(count: int, *signatures: str) -> Call:
    """Return the call that names only what some signatures require."""
    left = (each for signature in signatures for each in _left(count, signature))
    return Call(count, frozenset(each.name for each in left if each.default is Parameter.empty))


def _refusals(change: Narrowed) -> Iterator[str]:
    """Yield why the new signature refuses the shortest and the longest of the earlier calls."""
    for count in reversed(_counts(change)):
        every = frozenset(each.name for each in _left(count, change.before))
        longest = Call(count, every), Call(count, every | {_ANY_NAME})
        for call in (_least(count, change.before), *longest):
            if not refusal(change.before, call) and (why := refusal(change.after, call)):
                yield why
