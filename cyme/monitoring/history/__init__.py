"""The task history: the outcome of each task, kept for days in a file of the branch."""
