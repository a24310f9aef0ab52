"""Cancels waiting and running tasks."""
