"""Starts processes in the interpreters of applications: Cyme's programs, and workers.

Each program leads a process group. When the program ends, its group gets TERM, and KILL two seconds
later. The KILL comes from the kernel when a pipe closes, so a killed branch leaves no process
either (``lifeline``). A process that starts its own session is outside the group, as workers are.
"""
