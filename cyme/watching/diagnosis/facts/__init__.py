"""Gathers the facts for the rules, a module for each source."""
