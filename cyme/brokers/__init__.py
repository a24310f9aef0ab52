"""All access to message brokers.

Every method that waits has a deadline in seconds, and raises only errors of ``cyme.errors``. A
method may switch greenlets but never blocks the process.

* ``connection`` has the connections and the layouts of queues that the other folders share.
* ``events`` receives and decodes the events of tasks and workers.
* ``control`` sends remote control commands, and inspects workers and the server.
* ``queues`` reads the depths and the messages of queues.
* ``tasks`` sends tasks, and reads their results.
* ``schedules`` has the lease for sending periodic tasks.
* ``embedded`` runs the default broker.

A ``BrokerAccess`` has all adapters for one way to brokers (``branch.access``).
``branch.broker_access`` builds one for direct brokers and one for relayed brokers, and chooses
between them. Other code asks what a broker can do.

The adapters of a relayed broker use a ``Relay`` in place of a connection (``relay``), so nothing
above them differs. ``controller.relay`` finds the branch of a worker, which uses the *local
channel* (``worker_protocol.local_channel``), or the branch whose interpreter serves the app. Such a
``Broker`` carries the name of its app, because equal URLs may have different credentials. The
branches agree on its lease themselves (``watching.schedules.cluster_lease``).
"""
