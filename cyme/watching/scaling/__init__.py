"""Adds and removes workers by the waiting time of their queues.

``steps`` performs the plan, ``marks`` writes the marks, and ``expiry`` ends what was asked for a
limited time.

Scaling, its pause and each limit are *policies*: records with a JSON object that the store and the
cluster pass on unread (``models.policies``). The scaler never changes the record of an instance. It
writes a *mark* beside it, as a policy with the least possible stamp, so a caller's concurrent write
wins. Marks apply to the desired state and not to the launch, so they restart no worker.
"""
