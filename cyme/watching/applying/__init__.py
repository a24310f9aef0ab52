"""The fleet file of ``--apply``: what it has declared, and how the cluster differs from it.

``branch.fleet_start`` applies the file, because that needs the client.
"""
