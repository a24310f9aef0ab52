"""The schema ``cyme`` of a store. The number of migrations that have run is its version.

A migration never changes after its release. A new layout of a stored row or file needs one too,
even an empty one, so that an earlier Cyme refuses the store.
"""

from __future__ import annotations

from typing import Final

_ROWS: Final = """
CREATE TABLE cyme.stored_{0} (
    key text COLLATE "C" PRIMARY KEY, at timestamptz NOT NULL, content {1} NOT NULL
);
CREATE INDEX ON cyme.stored_{0} (at);
"""

MIGRATIONS: Final = (
    f"""
    CREATE TABLE cyme.store (
        version integer NOT NULL,
        broker text,
        -- The directory that the store mirrors, and its latest round. An empty store has none.
        directory text, round bigint NOT NULL DEFAULT 0,
        -- The lease. The backend is the process of the holder's connection, if that is known.
        holder text, backend integer, renewed_at timestamptz
    );
    INSERT INTO cyme.store (version) VALUES (0);
    CREATE TABLE cyme.stored_files (
        name text, part integer, digest bytea NOT NULL, content bytea NOT NULL,
        PRIMARY KEY (name, part)
    );
    {_ROWS.format("tasks", "jsonb")}
    {_ROWS.format("attempts", "bytea")}
    {_ROWS.format("minutes", "bytea")}
    {_ROWS.format("depths", "bytea")}
    {_ROWS.format("totals", "bytea")}
    {_ROWS.format("spans", "bytea")}
    CREATE VIEW cyme.tasks AS SELECT
        key AS id,
        content ->> 'name' AS name,
        content ->> 'app' AS app,
        content ->> 'queue' AS queue,
        content ->> 'worker' AS worker,
        content ->> 'release' AS release,
        content ->> 'state' AS state,
        at AS updated_at,
        to_timestamp((content ->> 'sent_at')::float8) AS sent_at,
        to_timestamp((content ->> 'received_at')::float8) AS received_at,
        to_timestamp((content ->> 'started_at')::float8) AS started_at,
        to_timestamp((content ->> 'ended_at')::float8) AS ended_at,
        (content ->> 'runtime_s')::float8 AS runtime_s,
        coalesce((content ->> 'retries')::bigint, 0) AS retries,
        content ->> 'exception' AS error
    FROM cyme.stored_tasks;
    """,
)
