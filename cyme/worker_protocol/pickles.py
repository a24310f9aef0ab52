"""Recognizes the applications that run whatever their broker or result backend delivers."""

from __future__ import annotations

import re
from collections.abc import Iterable

#: The variable that names the parameters whose URL no administrator has set.
UNCONFIRMED_VARIABLE = "CYME_UNCONFIRMED"

_PICKLE = re.compile("pickle|dill|x-python-serialize", re.IGNORECASE)


def has_pickle(accepted: Iterable[object]) -> bool:
    """Return whether a list of serializers or content types has pickle, or a variant of it."""
    return any(_PICKLE.search(str(each)) for each in accepted)


def why_refused(parameters: str) -> str:
    return (
        f"the application accepts pickle, so it would run any code from its {parameters}, which no "
        f"administrator has set; an administrator must set {parameters} again"
    )
