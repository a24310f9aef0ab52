"""Callers without a token: users with a password, users of a proxy, and anonymous ones."""
