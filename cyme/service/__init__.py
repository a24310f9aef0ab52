"""Builds all use cases of a branch from its parts. The API calls them."""
