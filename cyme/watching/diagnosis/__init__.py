"""Finds out why tasks wait or fail, and proposes a remedy.

Every problem is a ``Finding``, and an alert is a finding that lasts. The modules below are in
``rules``.

    the rules of a broker ──▶ open findings ─┐
                                             ├─▶ AlertBook ──▶ alerts, mutes
    a branch's own observations ─────────────┘       │
                                                     └─▶ lasting findings ──▶ the asked branch

* ``observations`` makes a branch's own findings. A feature below ``diagnosis`` only describes its
  fault in a clause, and ``branch.loops`` gives that its cause.
* ``findings`` names the alert of a finding, from the entry of its cause in ``models.catalogue``.
* ``cluster`` lists the rules with which the asked branch adds branches and instances to the
  brokers' findings.
* ``scope`` chooses the findings that a question about one subject shows.

A task keeps the times of its worker's clock. Convert them with ``watching.attempts.worker_clocks``
before you subtract them from the branch's time.
"""
