"""The cluster as a pure state machine: membership, gossip, sync and ownership.

``node.Node`` is the state machine of one branch. It uses no clock, socket, greenlet, disk or random
numbers. Its inputs are messages, ticks and the branch's own requests, each with the time. Its
outputs are actions, which its driver performs in order. ``hosting.cluster.driver`` drives one node
over ZeroMQ. ``tests.support.simulation`` drives hundreds over a simulated, faulty network.

Each file has one concept:

* ``cluster_state`` is all that a branch knows. ``membership`` has the branches and the statements
  about them. ``item_table`` has the digests of the shared items, and checks their plausibility.
* ``peers`` tracks the other branches, with ``joining``, ``pings``, ``peer_selection`` (which
  branches this one listens to), ``failure_detector`` (when silence is a failure) and ``identity``
  (another branch with the same id). ``departures`` decides which absent ones no longer count.
* ``exchange`` receives items, through ``gossip`` and ``sync``.
* ``fence`` stops a branch from acting while it may have lost its instances.
* ``ownership`` decides which branch runs an instance, through ``takeover`` from a branch that is
  gone and ``migration`` from a living one. ``ownership_policy`` sets the delays and the order.
* ``calls`` performs a request to another branch once, however often it is retried.

Laws:

* A record is durable before it is published: it enters the node only through ``on_applied``.
* Every item of gossip is passed on once. A comparison of digests finds the missed items.
* An absent member is remembered for three days and contacted now and then. This heals partitions.
* After a stall, a branch suspects no other and acts on no instance until it has heard from others.
"""
