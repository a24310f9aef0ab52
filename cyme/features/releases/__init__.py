"""Restarts the workers of an app one after another, and rolls a bad change back."""
