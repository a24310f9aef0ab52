"""Starts processes in the interpreters of applications: Cyme's programs, and workers."""
