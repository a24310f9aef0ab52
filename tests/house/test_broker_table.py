"""The table of relayed brokers shows the restrictions that the code applies."""

import re

from cyme.models.records import Broker
from tests.house.checkout import ROOT

URLS = ("sqs://", "sqla+sqlite:///broker.db", "redis://host?credential_provider=tokens.Fresh")


def test_each_restriction_is_in_the_table_and_no_other():
    text = (ROOT / "docs/reference/brokers.rst").read_text()
    rows = re.findall(r"^(\S.*?)  +(yes|no) +(yes|no) +(yes|no)$", text, re.MULTILINE)
    for column, url in enumerate(URLS, 1):
        assert [row[0] for row in rows if row[column] == "yes"] == Broker(url).kind.restrictions
