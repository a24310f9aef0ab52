"""The pure rules that settle a task."""
