"""The settings of a branch: one table of settings, and their sources.

Only the programs import this package. Other packages receive plain values.
"""

from cyme.settings.environment import (
    environment_without_settings,
    forget_secrets,
    proxy_variables,
    read_settings,
    shared_dir,
    take_alert_secret,
    take_default_directory,
    take_home_of,
    take_join_token,
    take_loaded_application,
    take_notify_socket,
    worker_environment,
)
from cyme.settings.kinds import Address
from cyme.settings.rows import Setting, SettingsSection
from cyme.settings.sources import Flags, Loaded, describe, load
from cyme.settings.table import TABLE, Settings

__all__ = [
    "TABLE",
    "Address",
    "Flags",
    "Loaded",
    "SettingsSection",
    "Setting",
    "Settings",
    "describe",
    "environment_without_settings",
    "forget_secrets",
    "load",
    "proxy_variables",
    "read_settings",
    "shared_dir",
    "take_alert_secret",
    "take_default_directory",
    "take_home_of",
    "take_join_token",
    "take_loaded_application",
    "take_notify_socket",
    "worker_environment",
]
