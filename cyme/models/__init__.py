"""Plain values and their rules. This package uses no clock, socket, file or random numbers.

Times (``at``, ``since``, ``as_of``, ...) are seconds since 1970, UTC. Pairs are sorted by name.
"""
