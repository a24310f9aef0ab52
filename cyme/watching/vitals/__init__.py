"""Reports the current health of branches, workers and queues."""
