"""The two interpreters of a watch: the first hides the command line, and the second reads it."""

import ast
import json
import os
import subprocess
import sys

import pytest

from cyme.cli import main, root

BROKER = "redis://:secret@127.0.0.1:1/0"

#: It prints what ``cyme`` has imported when it replaces itself.
FIRST = """
import __future__, contextlib, os, sys
known = set(sys.modules)
os.execve = lambda *_: sys.exit(print(*set(sys.modules) - known))
from cyme.cli.main import main
main()
"""

#: It prints what the branch finds when it starts.
SECOND = """
import json, os, sys
import cyme.branch.__main__ as branch
found = lambda: [sys.argv[1:], sys.orig_argv[1:], dict(os.environ), list(sys.modules)]
branch.main = lambda: print(json.dumps(found()))
from cyme.cli.main import main
main()
"""

#: It prints the blocking objects that the command's modules still have after gevent's patch.
UNPATCHED = """
import _thread, gc, sys, types
import cyme.branch.__main__ as branch
from cyme.cli.main import main

def held(value):
    if isinstance(value, type):
        members = vars(value).values() if value.__module__.startswith("cyme") else ()
        return [*value.__mro__, *(it for each in members if each is not value for it in held(each))]
    if isinstance(value, types.FunctionType):
        return [value, *(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()]
    return [value, *(gc.get_referents(value) if type(value).__module__.startswith("cyme") else ())]

def report(locks=(_thread.LockType, _thread.RLock)):
    branch._read_version()
    own = [module for name, module in sys.modules.items() if name.startswith("cyme")]
    has_ssl = "ssl" in sys.modules
    branch._patch_for_gevent()
    from gevent.monkey import saved
    originals = {id(it) for each in saved.values() for it in each.values() if callable(it)}
    print([
        f"{module.__name__}.{name}" for module in own for name, value in vars(module).items()
        if any(id(it) in originals or isinstance(it, locks) for it in held(value))
    ], has_ssl)

branch.main = report
main()
"""


class Replaced(Exception):
    """The process would have been replaced."""


@pytest.fixture
def first(monkeypatch):
    """Return a function that gives the arguments and the variables of the second interpreter."""

    def replace(_program, arguments, variables):
        raise Replaced(arguments, variables)

    def first(*words):
        with monkeypatch.context() as patch:
            patch.setattr(os, "execve", replace)
            patch.setattr(sys, "argv", ["cyme", *words])
            with pytest.raises(Replaced) as replaced:
                main.main()
        return replaced.value.args

    monkeypatch.setattr(root, "run_and_exit", lambda _words: None)
    return first


def python(code, *words, **options):
    return subprocess.check_output([sys.executable, "-c", code, *words], text=True, **options)


@pytest.mark.processes
@pytest.mark.parametrize("words", [("watch", BROKER), ("--broker", BROKER, "flower")])
def test_the_first_interpreter_imports_next_to_nothing(words):
    own = {"", ".version", ".cli", ".cli.main", ".base", ".base.runtime", ".base.runtime.windows"}
    assert set(python(FIRST, *words).split()) == {f"cyme{name}" for name in own}


@pytest.mark.parametrize(
    "words",
    [
        ["watch", BROKER],
        ["-n", "-a", "get", f"--broker={BROKER}", "watch"],
        ["-b", BROKER, "-q", "flower", "--basic_auth=ann:secret", "--url_prefix=\udcff ü'"],
    ],
)
def test_the_line_of_a_watch_leaves_the_process_list(first, words):
    arguments, variables = first(*words)
    assert "secret" not in " ".join(arguments)
    (hidden,) = variables.keys() - os.environ.keys()
    assert ast.literal_eval(variables[hidden]) == words


@pytest.mark.parametrize("line", ["status", "logs watch", "-a shop send flower", ""])
def test_another_command_needs_one_interpreter(monkeypatch, line):
    ran = []
    monkeypatch.setattr(os, "execve", lambda *_: ran.append("replaced"))
    monkeypatch.setattr(root, "run_and_exit", ran.append)
    monkeypatch.setattr(sys, "argv", ["cyme", *line.split()])
    main.main()
    assert ran == [line.split()]


def test_no_option_before_a_command_takes_two_words():
    """Otherwise the first interpreter would take the second word for the command."""
    assert {option.nargs for option in root.root.params} == {1}


@pytest.mark.processes
def test_the_second_interpreter_becomes_the_watch(first, tmp_path):
    _, variables = first("watch", BROKER, "-A", "shop", "--", "--detach")
    variables |= {"CYME_STATE_DIR": str(tmp_path)}
    found = python(SECOND, "watch", env=variables, cwd=tmp_path)
    options, line, environ, modules = json.loads(found)

    assert options == ["--watch", "--detach"]
    assert line == ["-P", "-m", "cyme.branch", *options]
    assert [name for name, value in environ.items() if "secret" in value] == ["CYME_BROKER"]
    # gevent patches only now, and the watch keeps each module in memory.
    assert not {"ssl", "kombu", "redis", "yaml", "rich", "cyme.client.packing"} & set(modules)


@pytest.mark.processes
@pytest.mark.parametrize("words", [("watch", BROKER, "-A", "shop"), ("-b", BROKER, "flower")])
def test_nothing_that_the_command_has_imported_escapes_the_patch(first, tmp_path, words):
    _, variables = first(*words)
    variables |= {"CYME_STATE_DIR": str(tmp_path)}
    assert python(UNPATCHED, env=variables, cwd=tmp_path) == "[] False\n"
