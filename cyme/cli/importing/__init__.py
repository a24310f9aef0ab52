"""Converts the files of other process managers into a fleet: ``cyme import``.

A reader for each format (``systemd``, ``supervisord``, ``procfile``, ``compose``) yields services.
``texts`` finds commands in a file of any other format.
``compose_files`` loads and merges the files of Compose.
``commands`` finds Celery in a service's command, and ``fleets`` groups the workers into apps.

Laws:

* Nothing from the files is run, and nothing is written.
* Every part that is left out has a note with the reason.
* A note names variables and options, and never their values.
"""
