"""Records: durable first, then in memory. ``journal`` has the events of the branch."""
