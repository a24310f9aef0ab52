"""Runs failed tasks again."""
