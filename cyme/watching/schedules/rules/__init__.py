"""When periodic tasks run, and how a schedule changes."""
