"""The reliable fetch on Redis."""
