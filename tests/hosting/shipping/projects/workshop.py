"""The tools of a build, whose programs are imitated."""

import shutil
from pathlib import Path
from typing import NamedTuple

from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.tools import Tools
from cyme.interpreter.programs import Interpreter

PYTHON = "3.11.7"
PINS = "celery==5.5\n"


class Call(NamedTuple):
    what: str
    words: list[str]
    env: dict[str, str]


class Workshop:
    """``run`` stands for ``programs.run``, and an archive is a directory.

    Attributes:
        fails: The logs of the steps that fail, by the first word of their names.
        says: Likewise, the output of those that succeed.
    """

    def __init__(self, root):
        self.code = root / "project"
        self.interpreter = Interpreter(root, {})
        self.tools = Tools(self.interpreter, {}, root / "scratch", root / "cache")
        self.tools.scratch.mkdir()
        self.calls = []
        self.fails = {}
        self.says = {"Python": PYTHON}
        self.on_call = lambda _call: None
        self._output = root / "output"

    def calls_of(self, step):
        return [each for each in self.calls if each.what.startswith(step)]

    def run(self, _interpreter, command, *, what, env, output, **_):
        call = Call(what, list(map(str, command)), env)
        self.calls.append(call)
        self.on_call(call)
        step = what.split()[0]
        if step in self.fails:
            raise BuildFailed(f"{what} ended with exit code 1", self.fails[step])
        _leave_files(step, call.words)
        self._output.write_text(self.says.get(step, ""))
        with self._output.open("rb") as file:
            output.read(file.fileno(), ())


def _leave_files(step, words):
    if step in {"unpacking", "linking"}:
        shutil.copytree(*words[-2:])
    elif "venv" in words:
        Path(words[-1], "bin").mkdir(parents=True, exist_ok=True)
        Path(words[-1], "bin/python").touch()
    elif step == "resolving":
        Path(words[words.index("--output-file") + 1]).write_text(PINS)
