"""Branches and workers on each kind of broker."""
