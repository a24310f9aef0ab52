"""The limits, pauses and cancelled ids at a broker, for attached workers, which have no branch.

A broker has *documents* with the limits and the pauses of each app, and one with all cancelled
ids. A document is a set of *snapshots*, usually one. Its content is their merge (``documents``):
the later change of each limit or pause wins, and ids add up. A removed limit and a resume are
changes too. All that follows about limits applies to pauses.

Why no writer undoes the work of another, although they share no lock and no cluster:

1. A writer reads the snapshots, and merges them with its own rules. It adds the result as a new
   snapshot, and only then removes those that it has read. So each rule is in some snapshot at any
   time, also if the writer dies or another one writes meanwhile.
2. The lack of a rule means nothing. So a branch with an empty disk removes no rule.
3. A writer writes only if the merge differs from the document. The order of a merge does not
   matter, so all writers reach the same content and then stop.

Why a new worker exceeds no stored limit:

1. It reads its documents before it consumes. A read returns all snapshots, or fails.
2. From there on it runs the same code as under a branch, with the same counters at the broker.

Why a change reaches a running worker at once: the worker subscribes before it reads, and a writer
notifies after it writes. A rare check covers a writer that dies in between.

A worker starts without the rules only if the broker refuses the read, reports that the node of a
document is down, or fails the read for a long time. Plain Celery would work there. The worker logs
that, and leaves ``rules`` out of its announcement.

Why a loss at the broker ends no limit: a worker merges too, so it keeps its rules. It writes the
limits back, and a branch writes all documents back. A worker that starts in between lacks them
until then. So a new worker that finds no limits notifies the others.

A worker adds the tombstones of the ids that it frees (``cancelled_ids``), as any writer does.

A worker creates the document of cancelled ids, empty. That shows a branch that the broker has
attached workers, also while none of them runs.
"""
