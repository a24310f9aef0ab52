"""The rules of scaling by waiting time.

``demand`` estimates how many slots some queues need, ``failures`` decides whether a larger size
makes tasks fail, and ``plan`` turns both into changes of the instances.
"""
