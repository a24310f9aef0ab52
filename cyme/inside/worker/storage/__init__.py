"""Keeps what a worker leaves at its broker for Cyme within bounds."""
