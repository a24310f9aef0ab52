"""Mirrors limits and cancelled ids at the brokers of attached workers."""
