"""The settings of the user's Celery application, and the launch of its workers.

The application's own interpreter loads it and reports its settings. Parameters set in Cyme take
precedence, then the application's settings, then Cyme's defaults.
"""
