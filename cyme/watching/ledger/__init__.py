"""The ledger: what the events of a broker say about its recent tasks and its workers, in memory.

A listener reads messages into a backlog (``brokers.events.intake``), and decodes them in short
slices of the event loop. ``successes`` joins the events of a task that simply succeeds, so the
ledger handles that task once. It counts such tasks together if they have the same name, queue and
worker. A branch that falls behind gives up these tasks first: their rows, and then their counts
(``collected``).

``reconciliation`` finds the events that never reached the branch, from each worker's own count of
tasks.
"""
