"""Shows the tasks of one queue that have not ended, wherever each of them is."""
