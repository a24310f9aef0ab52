"""Code that all kombu-based broker adapters share.

This package opens and closes connections, bounds the time of broker calls, converts their failures
into errors of ``cyme.errors``, and declares queues.
"""
