"""Sends server-sent events to many clients at once, and long replies in pieces."""
