"""The table of the intended differences between a worker under Cyme and a plain one."""

import re

from tests.house.checkout import ROOT


def rows():
    """Return the first cell of each row."""
    table = (ROOT / "docs/differences.rst").read_text()
    return set(re.findall(r"^ +\* - (.+)$", table, re.MULTILINE))
