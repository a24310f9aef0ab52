"""The ``cyme`` command: everything that the HTTP API can do, from a terminal.

``commands`` has a file for each command. ``importing`` has the readers of ``cyme import``.
"""
