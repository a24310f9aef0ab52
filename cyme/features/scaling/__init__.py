"""Adds and removes workers by the waiting time of their queues."""
