"""Gathers what all branches know of tasks: lists, counts, accounts and gaps in the history."""
