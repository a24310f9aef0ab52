"""Sends server-sent events to many clients at once."""
