"""The ``cyme`` command in the test's own process, which saves the start of an interpreter."""

import io
import json
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass

from cyme.cli.root import run


@dataclass(frozen=True)
class Ran:
    """What a command printed and returned."""

    code: int
    out: str
    err: str


class Cyme:
    """Runs the command, and checks its exit code unless ``code`` is None."""

    def __call__(self, *arguments, code=0):
        out, err = io.StringIO(), io.StringIO()
        with redirect_stdout(out), redirect_stderr(err):
            returned = run(arguments)
        ran = Ran(returned, out.getvalue(), err.getvalue())
        assert code is None or ran.code == code, (arguments, ran)
        assert "\x1b" not in ran.out + ran.err
        return ran

    def data(self, *arguments):
        return json.loads(self(*arguments, "-o", "json").out)
