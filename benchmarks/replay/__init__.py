"""Replays the recorded events of a real worker as those of a fleet."""
