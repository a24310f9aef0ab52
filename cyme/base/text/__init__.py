"""Reads and writes the text that people type and read.

It needs only the standard library, apart from ``repeated_options``, which uses Click.
"""
