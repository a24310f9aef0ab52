"""The token of an app reaches only what belongs to that app."""
