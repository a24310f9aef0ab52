"""The metrics of a branch: their definitions, their collector, and a dashboard."""
