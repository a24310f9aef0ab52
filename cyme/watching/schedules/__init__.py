"""Periodic tasks: when they run, and which branch sends them."""
