"""Durations as people write them; the API reads them with the same functions."""

from cyme.text.durations import duration_text, seconds_in

__all__ = ["duration_text", "seconds_in"]
