"""Lists the tasks that have not ended: those of one queue, and those that match a search."""
