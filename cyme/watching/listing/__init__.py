"""Lists of tasks: their filters, their orders, and the merging of the parts of several branches."""
