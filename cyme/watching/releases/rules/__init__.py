"""The next step of a release, and the comparison of its tasks."""
