"""Notices and judges the releases that a platform rolls out to attached workers."""
