"""When an alert fires, and how the lists of targets merge."""
