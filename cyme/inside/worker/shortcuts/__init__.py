"""Leaves out work that Celery and py-amqp repeat for each task, where the result is the same.

Each shortcut handles the usual case, and leaves all others to the function that it wraps. None
delays or reorders anything: the broker, the pool and the log get the same bytes.
"""
