"""Parses the timestamps in Celery's messages and replies."""

from __future__ import annotations

from datetime import UTC, datetime


def moment_of(value: object) -> float | None:
    """Return a timestamp as seconds since 1970, or None if it is invalid.

    A timestamp without a time zone is in UTC, as it is for workers.
    """
    try:
        moment = value if isinstance(value, datetime) else datetime.fromisoformat(str(value))
    except ValueError:
        return None
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()
