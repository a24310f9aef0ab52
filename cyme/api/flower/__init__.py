"""The routes and metrics of Flower 2.2, which only ``cyme flower`` imports and serves.

``site`` joins the parts and decides who may call them. ``workers``, ``tasks`` and ``sending`` have
the routes below ``/api/``, and ``metrics`` those that need no password. Each route translates a
request for a use case of the watch, and its result into Flower's reply.
"""
