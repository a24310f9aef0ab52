"""Asks a watch everything that it can answer, with a small fleet and with a large one."""
