"""Brings the code of an app to every branch, and builds its environment there.

1. A caller uploads an archive to one branch (``blobs``).
2. That branch resolves the dependencies once (``dependencies``, ``resolving``). The archive and the
   resulting lock are a bundle (``cyme.models.bundles``).
3. A release names the bundle. Every branch that could run the app fetches it (``transfer``) and
   builds it (``directories``), with or without the release's driver (``loop``).
4. The driver waits for the builds and for the command before the release (``shipments``,
   ``commands``). The release then continues as any other.

A spec names shipped code by its ``bundle``, and ``controller.application.released`` puts this
branch's directory of it into the spec. ``rules`` explains why ``--before`` cannot run twice.
``one_off`` starts the commands of ``exec`` in the same way, and keeps them in the memory of one
branch.
"""
