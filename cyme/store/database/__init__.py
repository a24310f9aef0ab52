"""The database: records and kept results, on SQLite, PostgreSQL or MySQL/MariaDB.

Other packages use ``store``. Below it, ``writer`` queues work, and ``session`` runs it in the only
native thread that touches the database. ``sqlite`` and ``servers`` contain the code for each kind
of database.
"""
