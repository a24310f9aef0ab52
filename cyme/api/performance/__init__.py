"""The time and the memory that the tasks of each name take."""
