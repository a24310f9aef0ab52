"""The real parsers accept each ``cyme`` and ``cyme-branch`` command line of the documentation."""

import re
import shlex
from itertools import groupby, takewhile

import click
import pytest

from cyme.branch import command_line
from cyme.cli import kinds
from cyme.cli.exits import BadUsage
from cyme.cli.root import root
from cyme.cli.type_names import kind_named
from tests.house.checkout import ROOT

GENERATED = set(ROOT.glob("docs/reference/commands/*.rst"))
PAGES = [ROOT / "README.rst", *sorted(set(ROOT.glob("docs/**/*.rst")) - GENERATED)]

#: A console block or a literal block, with the lines that are indented further than its first.
_BLOCK = re.compile(
    r"^( *)(\.\. code-block:: console|(?!\.\. ).*::)\n\n((?:\1 +.*\n|\n)+)", re.MULTILINE
)
_PROMPT = re.compile(r"\w*\$ ")
_LITERAL = re.compile(r"``(.+?)``", re.DOTALL)
_BEFORE_PROGRAM = re.compile(r"(sudo |\w+=\S+ |docker compose exec \w+ )*(/\S*/bin/)?")
_PLACEHOLDER = re.compile(r"[A-Z_]+|\.\.\.")


def typed_lines(page):
    """Yield the lines that a reader types as they stand."""
    for _indent, opening, block in _BLOCK.findall(page):
        for line in map(str.strip, block.replace("\\\n", "").splitlines()):
            if prompt := _PROMPT.match(line):
                yield line[prompt.end() :]
            elif not opening.endswith("console"):
                yield line


def mentioned_lines(page):
    """Yield the literals of the text. Brackets in them mark optional words."""
    for literal in _LITERAL.findall(page):
        yield re.sub(r"(?<= )\[(.*?)\]", r"\1", " ".join(literal.split()))


def calls(line):
    """Yield the words of each call of Cyme's programs in a line of the shell."""
    if not re.search(r"\bcyme(-branch)? ", line):
        return
    lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    for _, words in groupby(lexer, lambda word: word in {";", "|", "||", "&&", "&", "(", ")"}):
        call = " ".join(map(shlex.quote, takewhile(lambda word: word not in {"<", ">"}, words)))
        found = shlex.split(call[_BEFORE_PROGRAM.match(call).end() :])
        if found[:1] in (["cyme"], ["cyme-branch"]):
            yield found


def parse(command, arguments, name, parent=None):
    """Parse the arguments of a command and of its subcommand, and run neither."""
    if isinstance(command, click.Group) and not arguments:
        return  # it prints its help
    ctx = command.make_context(name, list(arguments), parent)
    if "celery options" in ctx.meta:
        return  # they precede ``flower``, which takes any words
    if isinstance(command, click.Group):
        _, rest, _ = command.make_parser(ctx).parse_args(list(arguments))
        if rest and not _PLACEHOLDER.fullmatch(rest[0]):
            name, subcommand, rest = command.resolve_command(ctx, rest)
            parse(subcommand, rest, name, ctx)
    elif name == "watch" and "--" in arguments:
        parse_call(["cyme-branch", *arguments[arguments.index("--") + 1 :]])
    for parameter in command.params:
        if (parameter.metavar or "").startswith("TYPE "):
            check_type(command, parameter, ctx.params[parameter.name][0].partition("/")[0])


def check_type(command, parameter, word):
    if command.name == "get" and word in kinds.WORKERS.names:
        return
    offered = [each.value for each in parameter.shell_complete(click.Context(command), "")]
    if kind_named(word).plural not in offered:
        raise BadUsage(f"{command.name} does not apply to {word}.")


def parse_call(words):
    program, *arguments = words
    if program == "cyme":
        parse(root, arguments, program)
    else:
        command_line._dispatch(arguments)


def is_incomplete(error):
    """Return whether a call only lacks an argument or a value, as a mention in a sentence may."""
    is_placeholder = re.match(r"'[A-Z_]+' is not ", str(error))
    lacks_value = "requires an argument" in str(error)
    return isinstance(error, click.MissingParameter) or lacks_value or is_placeholder


def faults(page):
    """Yield a message for each call in a page that its program would refuse."""
    for lines, must_be_complete in ((typed_lines(page), True), (mentioned_lines(page), False)):
        for words in (words for line in lines for words in calls(line)):
            try:
                parse_call(words)
            except click.exceptions.Exit:
                pass  # --help and --version end the parsing
            except (click.UsageError, BadUsage) as error:
                if must_be_complete or not is_incomplete(error):
                    yield f"{shlex.join(words)}: {error}"


@pytest.fixture(autouse=True)
def _branch_only_parses(monkeypatch):
    monkeypatch.setattr(command_line, "_call", parse)


def test_the_programs_accept_each_command_line():
    found = [f"{page.relative_to(ROOT)}: {it}" for page in PAGES for it in faults(page.read_text())]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    "page",
    [
        "Run ``cyme gett instances``.",
        "Run ``cyme get\n  instanzes``.",
        "Run ``cyme create branch b1``.",
        "Run ``cyme token remove ann``.",
        "Run ``cyme status || cyme why --force``.",
        "Run ``cyme watch -- --wait``.",
        "Run ``sudo /opt/cyme/bin/cyme-branch leave --wait``.",
        "1. Run this::\n\n       CYME_BROKER=redis://host cyme-branch \\\n           --wait\n",
        ".. code-block:: console\n\n    laptop$ cyme rank --by colour\n",
        ".. code-block:: console\n\n    $ cyme move  # it lacks the instance\n",
    ],
)
def test_a_wrong_command_line_is_found(page):
    assert len(list(faults(page))) == 1
