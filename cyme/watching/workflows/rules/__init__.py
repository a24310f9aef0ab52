"""Decides how the tasks of a workflow belong together, how it is drawn and what may continue."""
