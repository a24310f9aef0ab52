"""Lists the workers that run, whoever has started them.

``models.running_workers`` has the model of a worker that runs, and an instance is the wish for one.
``use_cases`` lists all of them. It takes the workers of instances from their statuses, and the
others from the surveys of the event leader (``unmanaged_workers``). A diagnosis adds what it finds
out to that model (``WorkerFacts``). Code asks what a worker can do. Only advice, and code that
relies on a supervisor, read ``is_supervised``.

``monitoring.watched_apps`` decides which app a watched worker belongs to. An attached worker names
its app in each message of events, so that even its first task has the right app. ``models.groups``
names the group of a worker. A watch stores each group as a policy, and so each trial of a release
in a group.

Most workers that a watch remembers have departed. A periodic duty reads only the others, with
``present_pasts``.
"""
