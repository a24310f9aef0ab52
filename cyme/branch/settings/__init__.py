"""The settings of a branch: one table of settings, and their sources.

Only the programs import this package. Other packages receive plain values.
"""

from cyme.branch.settings.environment import (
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
from cyme.branch.settings.kinds import Address
from cyme.branch.settings.rows import Setting, SettingsSection
from cyme.branch.settings.sources import Flags, Loaded, describe, load
from cyme.branch.settings.table import TABLE, Settings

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
