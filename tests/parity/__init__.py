"""A worker under Cyme beside a plain ``celery worker``."""
