"""Leads from the addresses of pages in released manuals to the pages that have their subjects."""

from __future__ import annotations

from pathlib import Path

from sphinx.application import Sphinx

REDIRECTS = {
    "alerts": "howto/alerts",
    "applications": "howto/large-applications",
    "brokers": "reference/brokers",
    "cli": "reference/cli",
    "client": "reference/client",
    "cluster": "howto/cluster",
    "dev": "howto/develop",
    "diagnosis": "howto/stuck-queue",
    "getting-started": "howto/install",
    "guide": "howto/index",
    "http-api": "reference/http-api",
    "limits": "howto/limit",
    "migrating": "howto/migrate",
    "monitoring": "reference/page",
    "operations": "howto/production",
    "performance": "howto/slow-tasks",
    "releases": "howto/deploy",
    "scaling": "howto/scale",
    "schedules": "howto/schedule",
    "security": "reference/security",
    "shipping": "howto/deploy",
    "tasks": "reference/tasks",
    "watch": "howto/watch",
    "workers": "reference/workers",
    "workflows": "reference/workflows",
}

_PAGE = """\
<!doctype html>
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url={target}.html">
<title>Moved</title>
<a href="{target}.html">This page has moved.</a>
"""


def write_redirects(app: Sphinx, error: Exception | None) -> None:
    if error is None and app.builder.name == "html":
        for name, target in REDIRECTS.items():
            Path(app.outdir, f"{name}.html").write_text(_PAGE.format(target=target))


def setup(app: Sphinx) -> dict[str, object]:
    app.connect("build-finished", write_redirects)
    return {"version": "1", "parallel_read_safe": True}
