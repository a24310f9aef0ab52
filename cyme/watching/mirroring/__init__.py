"""Mirrors limits, pauses and cancelled ids at the brokers of attached workers.

The model
---------

The worker of an instance gets these *rules* from its branch. An attached worker has no branch, so
it reads them at its broker. The broker's event leader keeps both sides equal: it reads what the
broker has, merges that with its own rules, and updates each side that lacks something. So a watch
that starts with an empty disk gets its rules back. ``cyme.worker_protocol.stored_rules`` explains
why that needs no lock at the broker.

``loop`` decides when to merge which documents, ``merging`` merges one, and ``entries`` converts.

Terms
-----

document
    The rules of one kind at a broker: an app's limits, an app's pauses, or all cancelled ids.
snapshot
    The content of a document as one writer has stored it. A document usually has one.
entry
    One rule in a document, with the time of its last change. The later entry wins.
own, stored
    The entries of this branch, and those at the broker.
take over
    To make a stored entry one of the branch's own rules.
announced
    An app is announced if a worker has said that it reads the rules of that app at the broker.
"""
