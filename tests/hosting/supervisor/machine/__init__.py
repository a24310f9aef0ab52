"""The adapter to the processes of a machine, tested without starting one."""
