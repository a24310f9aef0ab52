"""The command's colours. Each has a meaning, and a word always conveys that meaning too."""

from __future__ import annotations

from enum import StrEnum

_RESET = "\x1b[0m"


class Paint(StrEnum):
    """What a colour means."""

    GOOD = "\x1b[32m"
    BUSY = "\x1b[33m"
    BAD = "\x1b[31m"
    FAINT = "\x1b[2m"
    BOLD = "\x1b[1m"
    CYAN = "\x1b[36m"


#: Colours that only distinguish items, such as the instances in a log. They are used in turn.
_HUES = (36, 33, 32, 35, 34, 96, 93, 92, 95, 94)

_BY_STATE = {
    **dict.fromkeys(("running", "alive", "SUCCESS", "succeeded", "ok", "done"), Paint.GOOD),
    **dict.fromkeys(
        (
            *("pending", "starting", "restarting", "stopping", "backoff"),
            *("suspect", "leaving", "drained", "paused"),
            *("checking", "first", "reverting", "reverted", "done with doubts"),
            *("STARTED", "RETRY", "started", "retried", "received", "requeued", "sent"),
        ),
        Paint.BUSY,
    ),
    **dict.fromkeys(
        (
            *("unresponsive", "disabled", "failed", "unknown"),
            *("FAILURE", "REVOKED", "LOST", "rejected", "lost"),
        ),
        Paint.BAD,
    ),
    **dict.fromkeys(("stopped", "left", "gone", "revoked", "PENDING"), Paint.FAINT),
}


def painted(text: str, paint: Paint | None, *, colour: bool) -> str:
    return f"{paint}{text}{_RESET}" if colour and paint is not None and text else text


def hue(index: int, text: str, *, colour: bool) -> str:
    """Return a text in one of ten colours."""
    return f"\x1b[{_HUES[index % len(_HUES)]}m{text}{_RESET}" if colour else text


def state_paint(state: str) -> Paint | None:
    """Return the colour of a state, for any kind of object."""
    return _BY_STATE.get(state)
