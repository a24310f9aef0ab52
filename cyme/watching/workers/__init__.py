"""Knows the workers that run, whoever has started them.

``models.running_workers`` has the model of a worker, and an instance is the wish for one. A worker
is one run of one process at one broker. Its node name is a label, which commands are sent to.

``use_cases.Workers`` is the only place where other features find workers. It takes the workers of
instances from their statuses (``instance_workers``), and the others from each ``WorkerSource``. The
surveys of the event leader are such a source (``unmanaged_workers``). A diagnosis adds what it
finds out to the model (``WorkerFacts``). Code asks what a worker can do. Only advice, and code
that relies on a supervisor, read ``is_supervised``.

A worker with Cyme states its identity, app, group, release and queues in each message of events, so
even its first task is filed right. ``watching.ledger.watched_apps`` decides which app a watched
worker belongs to. ``models.names`` names the group of a worker. A watch stores each group as a
policy, and so each trial of a release in a group.
"""
