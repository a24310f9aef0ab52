"""Mutes: an operator accepts a finding or an alert for a time, on all branches."""
