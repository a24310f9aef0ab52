"""Advice is code, so a test runs it.

``tests/rules/diagnosis/test_advice.py`` requires an incident for each remedy, and
``tests/cli/test_remedies.py`` runs each ``cyme`` line in the text of an advice.
"""

import ast
import re

from cyme.watching.diagnosis.rules.remedies import ToolLine
from cyme.watching.review.rules.items import Check
from tests.house.checkout import ROOT
from tests.house.test_stories import stories

RULES = [
    path
    for feature in ("diagnosis", "review")
    for path in (ROOT / "cyme/watching" / feature / "rules").rglob("*.py")
]


def texts_in(path):
    """Yield the strings of a file, without its docstrings. A formatted one comes in parts."""
    nodes = list(ast.walk(ast.parse(path.read_text())))
    docstrings = {each.value for each in nodes if isinstance(each, ast.Expr)}
    constants = (it for it in nodes if isinstance(it, ast.Constant) and it not in docstrings)
    return (each.value for each in constants if isinstance(each.value, str))


def test_each_check_and_each_line_for_the_shell_has_a_test_of_its_cure():
    marks = (each for marks in stories("cure") for each in marks if each.name == "cure")
    assert {name for each in marks for name in each.args} == {*Check, *ToolLine}


def test_no_rule_writes_its_own_line_for_another_program():
    line = re.compile(r"(^|')(redis-cli|rabbitmq[\w-]+|pgrep|pip|celery|py-spy|kubectl) ")
    rules = (path for path in RULES if path.name != "remedies.py")
    assert [text for path in rules for text in texts_in(path) if line.search(text)] == []
