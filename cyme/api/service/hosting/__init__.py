"""Builds the use cases of the hosting half."""
