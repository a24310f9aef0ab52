"""The names and the broker functions that both a branch and its workers use.

A branch cannot take them from ``cyme.tasks``, because that package loads most of Celery. These
modules import only the standard library, Kombu and py-amqp, and run on Python 3.8.
"""
