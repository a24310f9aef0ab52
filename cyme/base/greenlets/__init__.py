"""Shared helpers for greenlets and native threads."""
