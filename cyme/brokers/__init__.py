"""All access to message brokers.

Every method that waits has a deadline in seconds, and raises only errors of ``cyme.errors``. A
method may switch greenlets but never blocks the process.
"""
