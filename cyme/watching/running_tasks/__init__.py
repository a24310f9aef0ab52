"""Lists the tasks that run now, and reads their stacks."""
