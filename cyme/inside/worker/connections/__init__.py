"""The addition ``connections``, which shares and repairs a worker's connections to Redis."""
