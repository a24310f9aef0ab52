"""The command reaches a branch only through the methods of the client."""

import re

from tests.house.checkout import ROOT

#: The low-level interface of the client, and the functions that build the paths of the API.
RAW_REQUEST = re.compile(
    r"\._?calls\b(?! import)|\bCalls\(|import .*\bCalls\b|\.ask\(|client\.messages"
)


def test_the_command_makes_no_request_of_its_own():
    raw = [
        f"{path.relative_to(ROOT)}:{number}"
        for path in sorted((ROOT / "cyme/cli").rglob("*.py"))
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if RAW_REQUEST.search(line)
    ]
    assert raw == [], "add a method to the client instead"
