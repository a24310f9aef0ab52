"""Reads what a project's own files state about its deploy. Nothing here changes a cluster."""
