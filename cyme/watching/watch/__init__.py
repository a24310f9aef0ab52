"""``--watch``: monitors the workers of a broker that no branch has started."""
