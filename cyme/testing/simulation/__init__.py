"""A simulator of clusters: the real core in virtual time, over a network that is made of faults.

``cyme.cluster.protocol.node.Node`` is driven as ``cyme.cluster.driver`` drives it, hundreds of
times over in one process; disks, workers, the broker and the supervisor are toys that fail as the
real ones do. What goes wrong is a function of the seed, so a seed is a bug that anybody can
replay::

    python -m cyme.testing --seed 17 --branches 5

* ``network``, ``machines``: what a cluster stands on;
* ``life``, ``supervisor``, ``service``: one branch;
* ``releases``: releases on that branch, and what must hold of them;
* ``world``: all of them, and what may happen to them;
* ``faults``: what happens by a seed;
* ``watch``: what must hold at every step; ``quiescence``: what must hold in the end;
* ``run``: a seed from its beginning to its result.

``release_scenario`` runs releases alone, a hundred times faster (``--releases``). It shares its
callers and code with ``releases`` (``release_requests``).
"""
