"""Sends tasks and queued URLs, and reads their outcomes."""
