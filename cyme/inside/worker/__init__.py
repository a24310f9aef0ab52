"""Cyme's additions to a worker."""
