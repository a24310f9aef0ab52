"""A cluster simulator: the real protocol in virtual time, over a faulty network.

The simulator drives the protocol's ``Node`` as ``cyme.hosting.cluster.driver`` does, up to
hundreds of nodes in one process. Disks, workers, the broker and the supervisor are simple models
that fail as the real ones do. The seed determines all faults, so anyone can replay a failure::

    python -m tests.support --seed 17 --branches 5

* ``network``, ``machines``: the infrastructure of a cluster;
* ``life``, ``supervisor``, ``service``: one branch;
* ``releases``: releases on that branch, and their invariants;
* ``tokens``: the tokens of the cluster, and their invariants;
* ``world``: the whole cluster, and the operations on it;
* ``faults``: the faults and requests that a seed generates;
* ``watch``: the invariants of every step; ``quiescence``: those of the final state;
* ``run``: runs one seed and returns its result.

``release_scenario`` runs releases alone, a hundred times faster (``--releases``). It shares its
callers and code with ``releases`` (``release_requests``).
"""
