"""The state of limits at the broker. ``cyme.inside.worker.limits`` explains how workers use it."""
