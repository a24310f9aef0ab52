"""The attempts of a task. ``cyme.monitoring.history.attempts`` stores them.

A task's row has only its latest attempt. So every other attempt is recorded when it ends or when a
worker receives the task again, and ``timeline`` joins these records with the row.
"""
