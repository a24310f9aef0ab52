"""Migrations, each run once and in order; the number of the last one is the database's schema.

A migration is literal SQL and never changes after its release, because its result must not depend
on later versions of the records. Words in braces are placeholders for the dialect (a backend's
``types``). MySQL commits each schema statement separately, so every statement must be idempotent,
to be repeatable after a crash.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class AddColumn(NamedTuple):
    """Adds a column unless it exists. Portable SQL cannot express that."""

    table: str
    name: str
    definition: str


Migration = Sequence[str | AddColumn]


_SPEC_COLUMNS = """
    broker_id VARCHAR(64), result_backend {text}, pool {text},
    min_concurrency BIGINT, max_concurrency BIGINT,
    arguments {text}, extra_config {text}, is_enabled BOOLEAN,
    celery_app {text}, workdir {text}, python {text}, env {text},
"""

_STAMP_COLUMNS = """
    stamp_ms BIGINT NOT NULL, stamp_counter BIGINT NOT NULL, stamp_origin VARCHAR(128) NOT NULL,
"""

_COMMON_COLUMNS = """
    version BIGINT NOT NULL, created_at {double} NOT NULL, updated_at {double} NOT NULL,
    deleted BOOLEAN NOT NULL
"""

_BROKER_KEY = ", FOREIGN KEY (broker_id) REFERENCES cyme_broker (digest)"

#: The table that stores the schema version. It must exist before any migration runs.
META_TABLE = """
CREATE TABLE IF NOT EXISTS cyme_meta (
    name VARCHAR(64) NOT NULL PRIMARY KEY,
    value {text} NOT NULL
) {table_options}
"""

MIGRATIONS: Sequence[Migration] = (
    (
        """
        CREATE TABLE IF NOT EXISTS cyme_broker (
            digest VARCHAR(64) NOT NULL PRIMARY KEY,
            url {text} NOT NULL,
            hostname {text},
            port INTEGER,
            userid {text},
            password {text},
            virtual_host {text} NOT NULL
        ) {table_options}
        """,
        "CREATE TABLE IF NOT EXISTS cyme_app (name VARCHAR(128) NOT NULL PRIMARY KEY,"
        + _SPEC_COLUMNS
        + _STAMP_COLUMNS
        + _COMMON_COLUMNS
        + _BROKER_KEY
        + ") {table_options}",
        """
        CREATE TABLE IF NOT EXISTS cyme_instance (
            name VARCHAR(128) NOT NULL PRIMARY KEY,
            app VARCHAR(128) NOT NULL,
            home VARCHAR(128) NOT NULL,
            owner VARCHAR(128) NOT NULL,
            epoch BIGINT NOT NULL,
            queues {text} NOT NULL,
            pinned BOOLEAN NOT NULL,
        """
        + _SPEC_COLUMNS
        + _COMMON_COLUMNS
        + _BROKER_KEY
        + ") {table_options}",
        """
        CREATE TABLE IF NOT EXISTS cyme_queue (
            app VARCHAR(128) NOT NULL,
            name VARCHAR(128) NOT NULL,
            exchange {text},
            exchange_type {text},
            routing_key {text},
            options {text},
        """
        + _STAMP_COLUMNS
        + _COMMON_COLUMNS
        + ", PRIMARY KEY (app, name)) {table_options}",
        """
        CREATE TABLE IF NOT EXISTS cyme_result (
            task_id VARCHAR(128) NOT NULL PRIMARY KEY,
            payload_bytes BIGINT NOT NULL,
            expires_at {double} NOT NULL,
            payload {blob} NOT NULL
        ) {table_options}
        """,
    ),
    # Labels, and the columns by which instances merge across branches. A stamp without an origin is
    # unset, and is filled in with the time and branch of the instance's last change.
    (
        AddColumn("cyme_app", "labels", "{text}"),
        AddColumn("cyme_instance", "labels", "{text}"),
        AddColumn("cyme_instance", "generation", "BIGINT NOT NULL DEFAULT 1"),
        AddColumn("cyme_instance", "stamp_ms", "BIGINT NOT NULL DEFAULT 0"),
        AddColumn("cyme_instance", "stamp_counter", "BIGINT NOT NULL DEFAULT 0"),
        AddColumn("cyme_instance", "stamp_origin", "VARCHAR(128) NOT NULL DEFAULT ''"),
        """
        UPDATE cyme_instance SET stamp_ms = ROUND(updated_at * 1000), stamp_origin = owner
        WHERE stamp_origin = ''
        """,
    ),
    # How long a stopping worker may take to finish its tasks.
    (
        AddColumn("cyme_app", "stop_timeout", "{double}"),
        AddColumn("cyme_instance", "stop_timeout", "{double}"),
    ),
    # Whether arguments of tasks are shown, and the queues of an app that are paused.
    (
        AddColumn("cyme_app", "show_arguments", "BOOLEAN"),
        AddColumn("cyme_instance", "show_arguments", "BOOLEAN"),
        AddColumn("cyme_app", "paused_queues", "{text}"),
    ),
    # Periodic tasks, and whether those of an app follow its application.
    (
        AddColumn("cyme_app", "follows_beat", "BOOLEAN NOT NULL DEFAULT FALSE"),
        """
        CREATE TABLE IF NOT EXISTS cyme_schedule (
            app VARCHAR(128) NOT NULL,
            name VARCHAR(128) NOT NULL,
            task {text} NOT NULL,
            arguments {text} NOT NULL,
            queue {text},
            priority BIGINT,
            expires_s {double},
            cron {text},
            every_s {double},
            solar {text},
            at {text},
            timezone {text} NOT NULL,
            missed {text} NOT NULL,
            overlap {text} NOT NULL,
            is_enabled BOOLEAN NOT NULL,
            since {double} NOT NULL,
            earlier {text} NOT NULL,
            source {text} NOT NULL,
            message {text},
        """
        + _STAMP_COLUMNS
        + _COMMON_COLUMNS
        + ", PRIMARY KEY (app, name)) {table_options}",
    ),
    # Whether the next worker of an instance starts before or after the old one has ended.
    (
        AddColumn("cyme_app", "restart_order", "{text}"),
        AddColumn("cyme_instance", "restart_order", "{text}"),
    ),
    # Releases.
    (
        """
        CREATE TABLE IF NOT EXISTS cyme_release (
            app VARCHAR(128) NOT NULL,
            name VARCHAR(128) NOT NULL,
            content {text} NOT NULL,
        """
        + _STAMP_COLUMNS
        + _COMMON_COLUMNS
        + ", PRIMARY KEY (app, name)) {table_options}",
    ),
    # The memory limit of a worker, in bytes.
    (
        AddColumn("cyme_app", "max_memory", "BIGINT"),
        AddColumn("cyme_instance", "max_memory", "BIGINT"),
    ),
    # Policies.
    (
        """
        CREATE TABLE IF NOT EXISTS cyme_policy (
            app VARCHAR(128) NOT NULL,
            name VARCHAR(128) NOT NULL,
            content {text} NOT NULL,
            app_created_at {double} NOT NULL,
        """
        + _STAMP_COLUMNS
        + _COMMON_COLUMNS
        + ", PRIMARY KEY (app, name)) {table_options}",
    ),
    # Whether workers are forked from a process that has loaded the application.
    (
        AddColumn("cyme_app", "preload", "BOOLEAN"),
        AddColumn("cyme_instance", "preload", "BOOLEAN"),
    ),
    # The additions to Celery that a worker leaves out, the variables of its app that it lacks, the
    # URLs that an operator has set, and the fields of later versions.
    (
        AddColumn("cyme_app", "disabled_additions", "{text}"),
        AddColumn("cyme_instance", "disabled_additions", "{text}"),
        AddColumn("cyme_app", "unset_env", "{text}"),
        AddColumn("cyme_instance", "unset_env", "{text}"),
        AddColumn("cyme_app", "operator_urls", "{text}"),
        AddColumn("cyme_instance", "operator_urls", "{text}"),
        AddColumn("cyme_app", "unknown_parameters", "{text}"),
        AddColumn("cyme_instance", "unknown_parameters", "{text}"),
        AddColumn("cyme_app", "unknown_fields", "{text}"),
        AddColumn("cyme_instance", "unknown_fields", "{text}"),
        AddColumn("cyme_queue", "unknown_fields", "{text}"),
        AddColumn("cyme_schedule", "unknown_fields", "{text}"),
    ),
    # The application's own command that starts a worker.
    (
        AddColumn("cyme_app", "worker_command", "{text}"),
        AddColumn("cyme_instance", "worker_command", "{text}"),
    ),
    # The shipped code.
    (
        AddColumn("cyme_app", "bundle", "{text}"),
        AddColumn("cyme_instance", "bundle", "{text}"),
    ),
    # The keys whose values are masked in the arguments and results of tasks.
    (
        AddColumn("cyme_app", "masked_keys", "{text}"),
        AddColumn("cyme_instance", "masked_keys", "{text}"),
    ),
    # The size of a pool whose application sets none.
    (
        AddColumn("cyme_app", "default_concurrency", "INTEGER"),
        AddColumn("cyme_instance", "default_concurrency", "INTEGER"),
    ),
    # The links from tasks to other tools.
    (
        AddColumn("cyme_app", "links", "{text}"),
        AddColumn("cyme_instance", "links", "{text}"),
    ),
)
