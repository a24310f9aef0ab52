"""Judges a release by its tasks, whoever replaces the workers.

``rules`` compare the runs in the accounts, ``inquiries`` asks the diagnosis, and ``writer`` keeps
the records. ``attached`` follows the rollouts of a platform. ``hosting.deploys`` uses the same
rules for the workers that branches restart.
"""
