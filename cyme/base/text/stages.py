"""Tells from the path of a project's file whether it describes production."""

from __future__ import annotations

import re
from enum import IntEnum
from typing import Final


class Stage(IntEnum):
    """What a file is written for. An earlier member is better evidence of production."""

    PRODUCTION = 0
    UNSTATED = 1
    DEVELOPMENT = 2
    DOCUMENTATION = 3
    TEST = 4  # also examples, and the code of other projects


def _words(pattern: str) -> re.Pattern[str]:
    return re.compile(rf"(?<![a-z0-9])(?:{pattern})(?![a-z0-9])")


#: The first pattern that is in a path decides.
_STAGES: Final = {
    Stage.TEST: _words(
        r"(unit)?tests?|testing|e2e|ci|github|gitlab|circleci|travis|tox|change(log|s)|history"
        r"|(examples?|samples?|demos?|benchmarks?|fixtures|vendor|third.party)(?=/)"
    ),
    Stage.DOCUMENTATION: _words(r"readme|(docs?|documentation)(?=/)|(mdx?|rst|adoc|txt|py)$"),
    Stage.DEVELOPMENT: _words(
        r"dev|devel(op(ment)?)?|devcontainer|local|debug|override|staging|example|sample|vscode"
        r"|idea|gitpod|(make|just|task|pip|tilt)file|pyproject|package\.json"
    ),
    Stage.PRODUCTION: _words(
        r"prod|production|live|deploy(ments?)?|k8s|kubernetes|helm|charts?|fly|render|heroku"
    ),
}


def stage_of(path: str) -> Stage:
    """Return the stage for a path that is relative to the project."""
    stages = (stage for stage, pattern in _STAGES.items() if pattern.search(path.lower()))
    return next(stages, Stage.UNSTATED)
