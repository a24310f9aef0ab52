"""Mirrors limits, pauses and cancelled ids at the brokers of attached workers."""
