"""Writes metrics in Prometheus's text format, or as OpenMetrics.

The encoders of ``prometheus_client`` escape and sort the labels of every line anew. That takes
seconds for the 100,000 lines of a large fleet. So they write only the metrics of the process.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from io import BytesIO
from typing import Final, NamedTuple

from cyme.api.metering.table import Metric, MetricKind
from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.greenlets.late_import import late_import
from cyme.models.figures.histogram import Histogram

_OPEN_METRICS: Final = "application/openmetrics-text"
_NOT_FINITE: Final = {"inf": "+Inf", "-inf": "-Inf", "nan": "NaN"}

#: The label of a bucket's upper bound.
_BOUND: Final = "le"

#: The values of the labels in their order, and the figure. Labels at the end may be left out.
Row = tuple[Sequence[object], float | Histogram]


class Family(NamedTuple):
    """A metric with its rows. They are a list, because other greenlets run while it is written."""

    metric: Metric
    rows: list[Row]


def exposition(families: Iterable[Family], accept: str, *, with_process: bool) -> tuple[bytes, str]:
    """Return the body and the content type for a client with some ``Accept`` header."""
    prometheus = late_import("prometheus_client")
    encode, content_type = prometheus.exposition.choose_encoder(accept)
    is_open_metrics = content_type.startswith(_OPEN_METRICS)
    body = BytesIO()
    for family in families:
        body.writelines(map(str.encode, _parts(family, is_open_metrics)))
    registry = prometheus.CollectorRegistry(auto_describe=False)
    if with_process:
        prometheus.ProcessCollector(registry=registry)
    body.write(encode(registry))  # it ends with the last line that OpenMetrics needs
    return body.getvalue(), content_type


def _parts(family: Family, is_open_metrics: bool) -> Iterator[str]:
    metric = family.metric
    name = metric.family if is_open_metrics else metric.name
    yield f"# HELP {name} {metric.help}\n# TYPE {name} {metric.kind}\n"
    by_name = sorted((label, at) for at, label in enumerate(metric.labels))
    bound_at = sum(label < _BOUND for label in metric.labels)
    label = cache(_label)  # most values are in many rows
    for values, figure in cooperatively(family.rows):
        labels = [label(it, values[at]) for it, at in by_name if at < len(values)]
        if isinstance(figure, Histogram):
            assert metric.kind is MetricKind.HISTOGRAM
            yield _histogram(metric.name, labels, bound_at, figure)
        else:
            yield f"{metric.name}{_braced(labels)} {_number(figure)}\n"


def _histogram(name: str, labels: Sequence[str], bound_at: int, histogram: Histogram) -> str:
    head = f"{name}_bucket{{" + ",".join([*labels[:bound_at], f'{_BOUND}="'])
    tail = ",".join(['"', *labels[bound_at:]]) + "}"
    counts = histogram.up_to()
    buckets = zip(_bounds(histogram.bounds), counts, strict=True)
    lines = [f"{head}{bound}{tail} {count}.0\n" for bound, count in buckets]
    braced = _braced(labels)
    lines.append(f"{name}_count{braced} {counts[-1]}.0\n")
    lines.append(f"{name}_sum{braced} {_number(histogram.total)}\n")
    return "".join(lines)


@cache
def _bounds(bounds: tuple[float, ...]) -> tuple[str, ...]:
    return (*map(str, bounds), "+Inf")


def _braced(labels: Sequence[str]) -> str:
    return "{" + ",".join(labels) + "}" if labels else ""


def _label(name: str, value: object) -> str:
    escaped = str(value).replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"")
    return f'{name}="{escaped}"'


def _number(value: float) -> str:
    text = repr(float(value))
    return _NOT_FINITE.get(text, text)
