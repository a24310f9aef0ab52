"""The lines of the metrics are those that Prometheus's own library reads and writes."""

from math import inf
from types import SimpleNamespace

import pytest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.exposition import choose_encoder

from cyme.api.metering.exposition import Family, exposition
from cyme.api.metering.table import counter, gauge, histogram
from cyme.models.figures.histogram import Histogram

ODD = 'a "b"\\n\n{ö},='


@pytest.mark.parametrize("accept", ["", "application/openmetrics-text; version=1.0.0"])
def test_the_text_is_that_of_the_library(accept):
    times = Histogram((0.5, 1.0))
    times.observe(0.25)
    times.observe(3.0)
    own = [
        Family(counter("runs_total", "Runs", "name", "error"), [((ODD, "E"), 2), (("pay",), True)]),
        Family(gauge("age", "The age"), [((), inf)]),
        Family(gauge("none", "Nothing", "name"), []),
        Family(histogram("took", "Times", "name", "app"), [((ODD, "shop"), times)]),
        Family(histogram("passes", "Passes"), [((), times)]),
    ]
    runs = CounterMetricFamily("runs", "Runs", labels=["name", "error"])
    runs.add_metric([ODD, "E"], 2)
    runs.add_metric(["pay"], 1)
    took = HistogramMetricFamily("took", "Times", labels=["name", "app"])
    took.add_metric([ODD, "shop"], [("0.5", 1), ("1.0", 1), ("+Inf", 2)], 3.25)
    passes = HistogramMetricFamily("passes", "Passes", [("0.5", 1), ("1.0", 1), ("+Inf", 2)], 3.25)
    age = GaugeMetricFamily("age", "The age", inf)
    families = [runs, age, GaugeMetricFamily("none", "Nothing", labels=["name"]), took, passes]
    encode, content_type = choose_encoder(accept)
    expected = encode(SimpleNamespace(collect=lambda: families))
    assert exposition(own, accept, with_process=False) == (expected, content_type)
