"""The state of limits at the broker. ``cyme.tasks.limits`` explains how workers use it."""
