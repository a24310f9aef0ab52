"""Turns a table of the class ``ratios`` into a chart, with a bar for the number that ends each row.

The source stays a plain table, so that it also reads well outside the manual.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from docutils import nodes

if TYPE_CHECKING:
    from sphinx.application import Sphinx


def add_bars(_app: Sphinx, document: nodes.document) -> None:
    """Add a bar to each ratio; ``manual.css`` draws it."""
    for body in document.findall(nodes.tbody):
        if "ratios" in body.parent.parent["classes"]:
            for row in body.findall(nodes.row):
                *_, cell = row.findall(nodes.entry)
                bar = f'<div class="ratio" style="--ratio: {float(cell.astext())}"></div>'
                cell.append(nodes.raw("", bar, format="html"))


def setup(app: Sphinx) -> dict[str, object]:
    """Register the handler."""
    app.connect("doctree-read", add_bars)
    return {"version": "1", "parallel_read_safe": True}
