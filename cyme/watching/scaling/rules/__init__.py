"""The rules of scaling by waiting time.

``demand`` estimates how many slots some queues need, ``failures`` decides whether a larger size
makes tasks fail, and ``plan`` derives from both the changes of the instances. ``policies``
judges a caller's changes of the bounds.
"""
