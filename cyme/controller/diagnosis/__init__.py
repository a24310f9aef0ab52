"""Gathers the facts for the rules of ``cyme.monitoring.diagnosis``, a module for each source."""
