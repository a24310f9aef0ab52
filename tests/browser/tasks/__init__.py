"""The screens of tasks: their facts, their values, and the search."""
