"""The program that marks the matches of a pattern in lines. It needs only the standard library.

Each line of its input and output is JSON. It gets the pattern, its flags and the mark, and answers
with the pattern's fault or null. Then it gets texts, and returns each with its marks.
"""

from __future__ import annotations

import json
import re
import resource
import signal
import sys
from contextlib import suppress

#: The kernel ends the program if one text takes more processor time, in seconds.
TEXT_S_MAX = 1.0
MEMORY_BYTES_MAX = 512 * 1024 * 1024

#: Only the first matches of a line are marked.
_MARKS_MAX = 50


def _answer(value: str | None) -> None:
    sys.stdout.write(json.dumps(value) + "\n")
    sys.stdout.flush()


def main() -> None:
    with suppress(ValueError, OSError):  # macOS has no such limit
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    source, flags, mark = json.loads(sys.stdin.readline())
    signal.setitimer(signal.ITIMER_VIRTUAL, TEXT_S_MAX)
    try:
        pattern = re.compile(source, flags)
    except (re.error, OverflowError, ValueError) as exc:
        _answer(str(exc))
        return
    _answer(None)

    def marked(match: re.Match[str]) -> str:
        return f"{mark}{match[0]}{mark}"

    for request in sys.stdin:
        signal.setitimer(signal.ITIMER_VIRTUAL, TEXT_S_MAX)
        lines = json.loads(request).split("\n")[:-1]
        _answer("".join([pattern.sub(marked, line, _MARKS_MAX) + "\n" for line in lines]))


if __name__ == "__main__":
    main()
