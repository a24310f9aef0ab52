"""Delivers requests to the operator's HTTP targets, with retries."""
