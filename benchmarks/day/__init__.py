"""Plays generated days under Cyme and under plain Celery, and compares the two sides."""
