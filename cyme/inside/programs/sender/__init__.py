"""Sends an application's tasks and reads its results; ``main`` has the protocol."""
