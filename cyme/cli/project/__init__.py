"""Reads what a project's own files state. Nothing here loads its code or changes a cluster.

``reading`` joins the parts for ``dev``, ``deploy`` and ``import``. ``tree`` searches the files,
``commands`` ranks their worker commands, and ``modules`` reads the Python files. ``applications``,
``workers`` and ``interpreters`` each make one choice. ``installs`` reads the Dockerfiles, and
``calls`` the queues in the code. The rest reads the options of a deploy.
"""
