"""Operators' notes on reruns."""

from cyme.values import replace
from cyme.watching.attempts import reruns


def operators_note(uuid, kept_at, *, by="ann", at=900.0, task=None, **changes):
    """Return the confirmed note of a kept message, or without ``at`` its withdrawal."""
    note = reruns.operators_note(uuid, task, kept_at, by)
    if at is None:
        return reruns.withdrawn(note)
    return replace(note, **{"next_at": at, "is_unconfirmed": False, **changes})
