"""The sessions of workers at Redis. ``cyme.inside.worker.fetching`` explains why they are safe."""
