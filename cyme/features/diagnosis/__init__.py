"""Finds out why tasks wait or fail, and proposes a remedy."""
