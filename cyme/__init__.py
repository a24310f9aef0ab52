"""Cyme manages clusters of Celery worker instances.

===================  =============================================================================
folder               job
===================  =============================================================================
``admin``            The page: its screens, its style and its scripts.
``cli``              The ``cyme`` command.
``client``           The Python client, fleet files, and the packing of a project that is shipped.
``branch``           The start of a branch or a watch: settings, wiring and signals. ``--store``.
``api``              HTTP: the server, the routes, logins, ``/metrics`` and Flower's API.
``hosting``          Runs workers on machines: supervisor, cluster, deploys, shipped code, backups.
``watching``         Observes and steers tasks, queues and workers. One folder for each subject.
``controller``       Apps, instances, queues and branches, and which branch leads a broker.
``inside``           The code that runs in a worker, or in its application's interpreter.
``tasks``            The task of queued URLs.
``brokers``          All access to brokers: events, remote control, queues and messages.
``interpreter``      Starts and ends processes in the interpreters of applications.
``store``            Records on the disk and in memory, and the journal of events.
``peers``            Calls to other branches.
``models``           Plain values and their rules: records, releases, parameters, causes, alerts.
``base``             Text and the masks for secrets, archives, greenlets, clocks and the build.
``worker_protocol``  The names and broker functions that a branch shares with its workers.
``data``             The units for systemd.
===================  =============================================================================

Importing this package patches nothing, starts nothing and loads nothing heavy; ``Client`` is
loaded when somebody asks for it.
"""

from __future__ import annotations

from cyme.version import __version__

# Importing typing takes time. The annotation keeps editors from taking the import below for dead.
TYPE_CHECKING: bool = False

if TYPE_CHECKING:
    from cyme.client import Client

__all__ = ["Client", "__version__"]


def __getattr__(name: str) -> object:
    if name == "Client":
        from cyme.client import Client  # noqa: PLC0415 - whoever needs it pays for it

        return Client
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
