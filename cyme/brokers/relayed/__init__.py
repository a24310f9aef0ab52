"""The adapters for brokers that the branch does not open itself (``cyme.brokers.relay``)."""
