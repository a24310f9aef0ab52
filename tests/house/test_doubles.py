"""Each mock has a spec, so a test fails when the real thing changes."""

import ast
import re
from pathlib import Path

import pytest

from tests.doubles import double, stub
from tests.house.checkout import ROOT

#: The position of the replacement among the arguments.
PATCHES = {"patch": 1, "patch.object": 2}


def is_bare(call):
    name = ast.unparse(call.func).split("mock.")[-1]
    keywords = {each.arg: each.value for each in call.keywords}
    if name in PATCHES:
        return len(call.args) <= PATCHES[name] and not keywords.keys() & {"autospec", "new"}
    if not name.endswith("Mock"):
        return False
    spec = call.args[0] if call.args else keywords.get("spec", keywords.get("spec_set"))
    return not isinstance(spec, ast.Name | ast.Attribute) or ast.unparse(spec) == "object"


def bare_lines(source):
    calls = (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call))
    return [call.lineno for call in calls if is_bare(call)]


def test_each_mock_has_a_spec():
    found = []
    for path in ROOT.glob("tests/**/*.py"):
        source = path.read_text()
        if "unittest" in source and re.search(r"Mock\(|\bpatch(\.object)?\(", source):
            found += [f"{path.relative_to(ROOT)}:{line}" for line in bare_lines(source)]
    assert found == [], "Use the real object, tests.support or tests/doubles.py."


@pytest.mark.parametrize(
    "source",
    ["Mock()", "mock.MagicMock(a=1)", "Mock(['a'])", "Mock(spec=object)", "patch.object(a, 'b')"],
)
def test_a_mock_without_a_spec_is_found(source):
    assert bare_lines(source) == [1]


class Shelf:
    def __init__(self):
        self.size = 1

    def path_of(self, name) -> Path:
        return Path(name)


@pytest.mark.parametrize(
    "use",
    [
        lambda: double(Shelf, size=2).unknown,
        lambda: double(Shelf, unknown=2),
        lambda: double(Shelf).path_of("a").exists().unknown,
        lambda: stub(Shelf(), "unknown"),
    ],
)
def test_a_double_refuses_a_name_that_the_real_thing_lacks(use):
    with pytest.raises(AttributeError, match="unknown"):
        use()


def test_a_double_refuses_wrong_arguments():
    with pytest.raises(TypeError, match="name"):
        double(Shelf).path_of()
