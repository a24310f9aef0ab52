"""The code that runs in an application's interpreter, tested without a process."""
