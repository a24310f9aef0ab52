"""Good and bad changes of the code, each released to its own real workers."""
