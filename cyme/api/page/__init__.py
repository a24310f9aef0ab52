"""Serves the files of the page."""
