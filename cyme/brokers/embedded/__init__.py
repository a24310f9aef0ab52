"""The embedded broker: one Valkey server per user, machine and cluster, shared by branches.

It makes Cyme work after one ``pip install``. It is not meant for production: it listens on loopback
only, and a power failure can lose up to a second of acknowledged messages.
"""
