"""The probes of an attached worker."""
