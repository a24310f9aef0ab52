"""The additions of ``cyme.inside.worker``, without a process or a server."""
