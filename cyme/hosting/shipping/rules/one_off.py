"""As whom a one-off command runs, and how much of it an event shows."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence

from cyme.base.text.masking import masked_text
from cyme.errors import Conflict
from cyme.models.records import WorkerSpec

#: A program, its script or module, and a command of Django. Zero bytes end the words.
_NAME = re.compile(
    r"[\w./+-]+\0"
    r"(?:[\w./-]+\.(?:py|sh)\0|(?:(?<=python\0)|(?<=python3\0))-m\0[\w.]+\0)?"
    r"(?:(?:(?<=manage\.py\0)|(?<=django-admin\0))\w+\0)?"
)


def title_of(command: Sequence[str], secrets: Collection[str]) -> str:
    """Return a command without its arguments. Viewers read it, and any argument may be secret."""
    name = _NAME.match("".join(f"{word}\0" for word in command))
    count = name[0].count("\0") if name else 0
    return masked_text(" ".join([*command[:count], *(["..."] if command[count:] else [])]), secrets)


def user_of(spec: WorkerSpec, instances: Iterable[WorkerSpec]) -> tuple[str, str]:
    """Return the ``--uid`` and ``--gid`` of a spec, or else those of its instances."""
    if any(own := spec.user):
        return own
    users = {each.over(spec).user for each in instances}
    if len(users) > 1:
        raise Conflict("The app's instances run as different users. Choose one with --instance.")
    return next(iter(users), own)
