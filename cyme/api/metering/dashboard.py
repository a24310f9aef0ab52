"""A dashboard for Grafana, which shows the metrics of the table."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

#: The version of Grafana's dashboard format. Grafana migrates older versions automatically.
SCHEMA_VERSION: Final = 39

PANEL_WIDTH: Final = 12
PANEL_HEIGHT: Final = 8
COLUMNS: Final = 24

_SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}


class Panel(Struct, frozen=True):
    """A time series panel. ``queries`` maps each legend to a PromQL query.

    ``stacks`` stacks the lines, and ``unit`` is a Grafana unit. In a query, ``[]`` stands for
    Grafana's rate interval. ``is_of_hosting`` marks a panel that a watch has no use for.
    """

    title: str
    unit: str
    queries: Mapping[str, str]
    stacks: bool = False
    is_of_hosting: bool = False


_RUNTIME = "sum by (le, name) (rate(celery_task_runtime_bucket[]))"
_ANSWERS = "sum by (le) (rate(cyme_http_request_seconds_bucket[]))"

PANELS: Final = (
    Panel("Tasks that ended", "ops", {
        "succeeded": "sum(rate(celery_task_succeeded_total[]))",
        "failed": "sum(rate(celery_task_failed_total[]))",
        "retried": "sum(rate(celery_task_retried_total[]))",
    }),
    # The series that are initialized to 0 have an empty exception, so leave them out.
    Panel("Failures by task", "ops", {
        "{{name}} {{exception}}":
            'sum by (name, exception) (rate(celery_task_failed_total{exception!=""}[]))',
    }, stacks=True),
    Panel("Runtime of tasks", "s", {
        "{{name}} median": f"histogram_quantile(0.5, {_RUNTIME})",
        "{{name}} 95 %": f"histogram_quantile(0.95, {_RUNTIME})",
    }),
    Panel("CPU usage of tasks", "none",
          {"{{name}}": "topk(20, sum by (name) (rate(cyme_task_cpu_seconds_sum[])))"}, stacks=True),
    Panel("Memory kept, summed over all runs", "bytes",
          {"{{name}}": "topk(20, sum by (name) (cyme_task_kept_memory_bytes))"}),
    Panel("Running tasks", "short", {"busy": "sum(celery_worker_tasks_active)"}),
    Panel("Waiting tasks", "short",
          {"{{queue_name}}": "max by (queue_name) (cyme_queue_waiting)"}, stacks=True),
    Panel("The oldest message", "s",
          {"{{queue_name}}": "max by (queue_name) (cyme_queue_oldest_seconds)"}),
    Panel("Consumers", "short",
          {"{{queue_name}}": "max by (queue_name) (celery_active_consumer_count)"}),
    Panel("Instances by state", "short",
          {"{{state}}": "sum by (state) (cyme_instances)"}, stacks=True, is_of_hosting=True),
    Panel("Alerts", "short", {"{{kind}}": "sum by (kind) (cyme_alerts)"}, stacks=True),
    Panel("Worker restarts", "ops",
          {"{{instance}}": "sum by (instance) (rate(cyme_restarts_total[]))"}, is_of_hosting=True),
    Panel("CPU usage of workers", "none",
          {"{{instance_name}}": "topk(20, sum by (app, instance_name) (cyme_instance_cpu_cores))"},
          is_of_hosting=True),
    Panel("Memory of workers", "bytes",
          {"{{instance_name}}":
              "topk(20, sum by (app, instance_name) (cyme_instance_used_memory_bytes))"},
          is_of_hosting=True),
    Panel("Branches", "short",
          {"{{state}}": "max by (state) (cyme_cluster_members)"}, is_of_hosting=True),
    Panel("Event loop lag", "s",
          {"{{instance}}": "max by (instance) (cyme_hub_lag_seconds)"}),
    Panel("Request latency", "s", {
        "median": f"histogram_quantile(0.5, {_ANSWERS})",
        "99 %": f"histogram_quantile(0.99, {_ANSWERS})",
    }),
    Panel("Requests", "reqps",
          {"{{status}}": "sum by (status) (rate(cyme_http_requests_total[]))"}, stacks=True),
    Panel("Memory of Cyme", "bytes",
          {"{{instance}}": "max by (instance) (cyme_memory_bytes)"}),
)  # fmt: skip


def dashboard(*, is_watch: bool) -> dict[str, Any]:
    """Return the dashboard as Grafana imports it."""
    panels = [each for each in PANELS if not (is_watch and each.is_of_hosting)]
    return {
        "title": "Cyme",
        "uid": "cyme",
        "tags": ["cyme", "celery"],
        "schemaVersion": SCHEMA_VERSION,
        "editable": True,
        "refresh": "30s",
        "time": {"from": "now-3h", "to": "now"},
        "templating": {
            "list": [
                {
                    "name": "datasource",
                    "label": "Prometheus",
                    "type": "datasource",
                    "query": "prometheus",
                }
            ]
        },
        "panels": [_panel(number, panel) for number, panel in enumerate(panels)],
    }


def _panel(number: int, panel: Panel) -> dict[str, Any]:
    row, column = divmod(number, COLUMNS // PANEL_WIDTH)
    stacking = {"mode": "normal" if panel.stacks else "none"}
    return {
        "id": number + 1,
        "type": "timeseries",
        "title": panel.title,
        "datasource": _SOURCE,
        "gridPos": {
            "x": column * PANEL_WIDTH,
            "y": row * PANEL_HEIGHT,
            "w": PANEL_WIDTH,
            "h": PANEL_HEIGHT,
        },
        "fieldConfig": {
            "defaults": {
                "unit": panel.unit,
                "min": 0,
                "custom": {"fillOpacity": 10, "stacking": stacking},
            },
            "overrides": [],
        },
        "options": {"legend": {"displayMode": "list", "placement": "bottom"}},
        "targets": [
            {
                "refId": chr(ord("A") + at),
                "datasource": _SOURCE,
                "expr": query.replace("[]", "[$__rate_interval]"),
                "legendFormat": legend,
            }
            for at, (legend, query) in enumerate(panel.queries.items())
        ],
    }
