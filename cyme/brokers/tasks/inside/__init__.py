"""The parts of ``inside_application``, which run in the application's own interpreter.

They import the standard library, Celery and each other alone, and work on Python 3.8.
"""
