"""The half of a branch that runs workers on machines.

It builds on ``watching`` and the packages below that, which observe and steer tasks, queues and
workers whoever runs them. None of those imports this package.

==============  ====================================================================================
folder          job
==============  ====================================================================================
``supervisor``  Starts, checks and stops the workers of this branch, and reports their progress.
``cluster``     Discovers other branches, gossips records, and calls branches over ZeroMQ.
``placement``   Moves instances between branches.
``deploys``     Drives a release and its rollback, by the rules of ``watching.releases``.
``planning``    Finds out how an app would run with shipped code, before any record changes.
``shipping``    Brings shipped code to every branch, and builds its environment there.
``adoption``    Replaces a worker that Cyme did not start with an instance.
``joining``     Invitations for machines and people.
``rotation``    Changes the cluster's secret.
``backups``     Backups of a whole cluster.
==============  ====================================================================================
"""
