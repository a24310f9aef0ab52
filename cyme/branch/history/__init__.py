"""Finds the directory with the history of a watch, whichever command line has made it."""
