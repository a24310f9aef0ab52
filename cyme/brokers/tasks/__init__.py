"""Sends tasks to queues, and reads their results."""
