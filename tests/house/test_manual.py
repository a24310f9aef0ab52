"""The manual keeps its form: short guides that begin with an example."""

import re
import shlex

import pytest

import cyme.client
from tests.house.checkout import ROOT
from tests.house.tutorial import PARTS, Command, examples, shows, steps
from tests.system.interfaces import test_guides

DOCS = ROOT / "docs"
GUIDES = sorted(set(DOCS.glob("howto/*.rst")) - {DOCS / "howto/index.rst"})

WORDS_MAX = 1200
#: The title, the goal and the beginning of the example fit on a laptop's screen.
LINES_BEFORE_EXAMPLE_MAX = 10
README_LINES_MAX = 150
README_FIRST_SCREEN_LINES = 24

#: A version of Cyme in a sentence, as in "a branch of 0.4". A measured figure has a unit.
VERSION_IN_PROSE = re.compile(
    r"\b(?:Cyme|version|of|from|since|before|until|to|with)\s+0\.\d+\b"
    r"(?!\.\d|\s+(?:%|s\b|ms\b|seconds|times|[KMG]i?B))",
    re.IGNORECASE,
)


def test_no_guide_is_long():
    assert GUIDES
    assert [each.name for each in GUIDES if len(each.read_text().split()) > WORDS_MAX] == []


@pytest.mark.parametrize("guide", GUIDES, ids=lambda path: path.stem)
def test_a_guide_begins_with_its_goal_and_a_command_with_output(guide):
    beginning, _, rest = guide.read_text().partition(".. code-block:: console\n\n")
    _title, goal = beginning.split("\n\n", 1)
    assert goal.strip()
    assert beginning.count("\n") <= LINES_BEFORE_EXAMPLE_MAX
    example = re.match(r"(    .*\n|\n)+", rest)
    assert example is not None
    lines = [line.strip() for line in example[0].replace("\\\n", "").splitlines()]
    assert re.match(r"\w*\$ ", lines[0])
    assert [line for line in lines if not re.fullmatch(r"\w*\$ .*|\.\.\.|", line)]


@pytest.mark.parametrize("guide", GUIDES, ids=lambda path: path.stem)
def test_a_slow_test_plays_the_first_example_of_a_guide(guide):
    assert examples(guide.stem)[0]
    assert hasattr(test_guides, f"test_{guide.stem.replace('-', '_')}")


def test_only_the_page_of_versions_tells_users_about_other_versions():
    for_maintainers = {DOCS / "architecture.rst", DOCS / "development.rst"}
    pages = set(DOCS.rglob("*.rst")) - for_maintainers
    with_versions = [page for page in pages if VERSION_IN_PROSE.search(page.read_text())]
    assert sorted(with_versions) == [DOCS / "howto/upgrade.rst", DOCS / "reference/versions.rst"]


def test_the_reference_has_each_name_of_the_client():
    pages = "".join(each.read_text() for each in DOCS.glob("reference/client/*.rst"))
    assert not [name for name in cyme.client.__all__ if f":: cyme.client.{name}\n" not in pages]


def test_the_readme_is_short_and_starts_on_its_first_screen():
    lines = (ROOT / "README.rst").read_text().splitlines()
    assert len(lines) <= README_LINES_MAX
    first_screen = "\n".join(lines[:README_FIRST_SCREEN_LINES])
    assert all(each in first_screen for each in ("bin/demo", "bin/test", "docs/page.png"))


@pytest.mark.parametrize("part", ["watch", *PARTS])
def test_the_slow_test_of_the_tutorial_finds_each_of_its_commands(part):
    typed = re.findall(
        r"^ +\w+\$ (?!echo)(.*)", (DOCS / f"tutorial/{part}.rst").read_text(), re.MULTILINE
    )
    commands = [step.line for step in steps(part) if isinstance(step, Command)]
    assert commands == typed
    assert all(shlex.split(line) for line in commands)


def test_shown_output_may_differ_in_numbers_but_not_in_words_or_order():
    printed = "Release 7 begins.\nchecking\ndone: w1 ran 24 tasks in 3.5 s"
    assert shows("Release 2 begins.\n...\ndone: ... ran 5 tasks", printed)
    assert not shows("reverted: w1", printed)
    assert not shows("done\nchecking", printed)
