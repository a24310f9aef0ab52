"""The HTTP API. It parses, authorises and answers requests; the controller makes the decisions.

Each file has the routes of one resource, and ``app`` combines them. ``http`` is the server below
them, and ``service`` builds the use cases that they call.
"""
