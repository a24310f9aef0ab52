"""The arguments, results and errors of tasks: their way through the gate, and their search."""
