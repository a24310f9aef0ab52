"""Finds the queues that calls name, as in ``export.apply_async(queue="pdf")``.

The settings of an application do not show such a queue. Another service may consume from it, so a
worker takes it only at the user's word.
"""

from __future__ import annotations

import ast
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cyme.cli.importing.workers import is_declarable
from cyme.cli.project.modules import python_sources
from cyme.cli.project.tree import Tree

#: Those of tasks and signatures. ``send_task`` usually calls another service.
_METHODS: Final = frozenset({"apply_async", "apply_async_on_commit", "retry", "set", "signature"})


def queues_of_calls(tree: Tree, directory: Path) -> dict[str, str]:
    """Return each queue that the code in a directory names, with the first such file."""
    files: dict[str, str] = {}
    for name, text in python_sources(tree):
        has_literal = 'queue="' in text or "queue='" in text
        if has_literal and (tree.root / name).is_relative_to(directory):
            for queue in filter(is_declarable, _queues(text)):
                files.setdefault(queue, name)
    return files


def _queues(source: str) -> Iterator[str]:
    for keyword in _keywords(source):
        match keyword:
            case ast.keyword(arg="queue", value=ast.Constant(value=str(queue))):
                yield queue


def _keywords(source: str) -> Iterator[ast.keyword]:
    try:
        with warnings.catch_warnings(action="ignore"):
            module = ast.parse(source)
    except (SyntaxError, ValueError, RecursionError):  # the code may be for a later Python
        return
    for node in ast.walk(module):
        match node:
            case ast.Call(func=ast.Attribute(attr=method)) if method in _METHODS:
                yield from node.keywords
