"""Task events and queue figures, which one branch per broker collects for the cluster."""
