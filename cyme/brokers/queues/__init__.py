"""Inspects the contents of queues through kombu."""
