"""The half of a branch that runs workers on machines.

It builds on ``watching`` and the packages below that, which observe and steer tasks, queues and
workers whoever runs them. None of those imports this package.
"""
