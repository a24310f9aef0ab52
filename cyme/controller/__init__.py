"""The use cases of apps, instances, queues and branches: a class and a file for each noun.

``application`` has the settings of the user's application, and the launch of its workers.
``leaders`` chooses the branch that collects the events of a broker.

Laws, which also apply to the use cases of ``watching`` and ``hosting``:

* A read of records comes from the record store and never waits. A read of anything else, such as
  tasks, vitals or an application's queues, may wait for branches, brokers, workers or a load.
* A write is checked, made durable, applied and recorded as an event, in that order. It holds the
  lock of the record that it changes, so two writes of one record never interleave.
* The branch that owns an instance performs the changes to it. Only while the owner is absent may
  another branch take the instance over, or delete it with ``force``. ``Owners`` performs a call
  or forwards it. A method whose name ends with ``_here`` runs on the branch that was chosen for it,
  such as the owner of an instance or the leader of a broker.
* A branch holds no lock while it calls another branch, which might be waiting for this one.

All use cases raise the same errors. After an error, a write has changed nothing, unless its method
states otherwise.

* ``Forbidden``: the caller's role is too low.
* ``InvalidRequest``: it has a fault for each bad parameter.
* ``PreconditionFailed``: the record is not at the version ``if_match`` (None matches any).
* ``TooLarge``: a limit is reached.
* ``DeadlineExceeded``: ``timeout_s`` has passed.
* ``NotSupported``: the branch, the broker or the app lacks the feature.
* ``NotFound``, ``Conflict``, ``OwnerUnreachable``, ``BrokerUnavailable``, ``StorageUnavailable``.
"""
