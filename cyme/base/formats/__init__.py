"""Reads and writes packed data, always up to a limit: archives, backups and compressed bytes."""
