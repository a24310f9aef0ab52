"""The arguments of a task in their full depth, which Celery's own texts lack.

A sender hides arguments with ``argsrepr`` and ``kwargsrepr``. A message does not record whether it
has done so. So the values may be shown only if Celery would have written the same text for them.
"""

import re

#: Celery's default of ``argsrepr_maxsize`` and ``kwargsrepr_maxsize``.
HEADER_CHARS_MAX = 1024

#: The addition with which a worker can report the full depth.
DEEP_ADDITION = "deep-arguments"

#: The command that makes a worker report the full depth, for ``DEEP_S`` seconds.
DEEP_COMMAND = "cyme_deep_arguments"
DEEP_S = 600.0

#: The field of a heartbeat with the end of that time, by the worker's clock.
DEEP_UNTIL_FIELD = "cyme_deep_until"

#: The worker reports the positional and the keyword arguments each up to this size.
DEEP_CHARS_MAX = 4_000

#: JSON turns tuples into lists and keys into strings, and versions of Celery cut differently.
_SIGNS = re.compile(r"""[][(){},.'" ]""")


def is_same_text(header: object, usual: str) -> bool:
    """Return whether a message's header is the text that Celery writes for its arguments."""
    return header is None or _SIGNS.sub("", str(header)) == _SIGNS.sub("", usual)
