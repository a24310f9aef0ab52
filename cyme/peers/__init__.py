"""Asks other branches, and chooses the branch in charge."""
