"""The decisions of shipping."""
