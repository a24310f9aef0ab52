"""Limits how many tasks of a name run or start, over all workers or on each."""
