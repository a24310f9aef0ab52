"""The rules for alerts in the documents ask for what branches tell."""

import re
from textwrap import dedent

from cyme.api.metering.table import METRICS, MetricKind
from cyme.models.branches import BranchState
from cyme.models.catalogue import ALERT_KINDS
from cyme.models.status import InstanceState
from tests.house.checkout import ROOT
from tests.promql import TARGET_LABELS, named

DOCUMENT = (ROOT / "docs/howto/prometheus.rst").read_text()

#: What Prometheus tells of each of its targets.
_OF_TARGETS = {"up"}

_BLOCK = re.compile(r"\.\. code-block:: yaml\n\n((?:    .*\n|\n)+)")
_EXPRESSION = re.compile(r"^ +expr: (?:>\n((?: {10,}.*\n)+)|(.+)\n)", re.MULTILINE)


def expressions():
    """The queries of the rules, each in one line."""
    (rules,) = [block for block in map(dedent, _BLOCK.findall(DOCUMENT)) if "groups:" in block]
    found = [" ".join((folded or plain).split()) for folded, plain in _EXPRESSION.findall(rules)]
    assert len(found) == rules.count("- alert:")
    return found


def test_the_rules_name_metrics_and_labels_that_there_are():
    by_sample = {sample: metric for metric in METRICS.values() for sample in metric.samples}
    for query in expressions():
        told = named(query)
        assert told.metrics, query
        for name in told.metrics - _OF_TARGETS:
            metric = by_sample[name]
            assert (name in told.rated) == (metric.kind is not MetricKind.GAUGE), query
        known = {
            label for name in told.metrics & set(by_sample) for label in by_sample[name].labels
        }
        assert told.labels <= known | TARGET_LABELS, query


def test_the_states_that_rules_choose_are_states():
    chosen = set(re.findall(r'(?:state|kind)="([^"]*)"', " ".join(expressions())))
    assert chosen
    assert chosen <= {*InstanceState, *BranchState, *ALERT_KINDS}
