"""Task events and queue figures, which one branch per broker collects for the cluster.

Queries about tasks go to all branches that are or were event leader within the last hour, so a
change of leader loses no figures. A list from the history asks all branches. Its page ends at the
first position where some branch has more tasks than it returned.

Each branch answers from its own file and from the copies for which it is first
(``history.volumes``), so the asking branch only adds up. ``handover`` gives each event to exactly
one of two successive leaders, and ``standby`` to one of a leader's two successive listeners. Code
that loses tasks reports that with ``TaskHistory.note_loss``, and ``missing_periods`` finds all
other gaps. ``reconciliation`` finds the events that never reached the branch, from each worker's
own count of tasks. ``peers.late_branches`` collects the branches that a request has lacked.

A listener reads messages into a backlog (``brokers.events.intake``), and decodes them in short
slices of the event loop. ``successes`` joins the events of a task that simply succeeds, so the
ledger handles that task once. It counts such tasks together if they have the same name, queue and
worker. A branch that falls behind gives up these tasks first: their rows, and then their counts
(``collected``).

``accounts`` keeps the account of each task by release, and has the only test for a changed rate.
Its docstring has the model and the terms. A run belongs to the release that its worker's process
had at its first event. The diagnosis reads the account at the event leader. Releases, the scaler
and the groups of failures gather it through ``features.tasks.accounts``.
"""
