"""The parts of ``inside_application``, which run in the application's own interpreter.

They import only the standard library, Celery and each other, and work on Python 3.8.
"""
