"""Reads and follows the log of any worker from any branch."""
