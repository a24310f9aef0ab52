"""Finds where a Django project keeps data in files: its SQLite databases and its uploads."""

from __future__ import annotations

import os
import sys
from typing import Any

_ON_DISK = "django.core.files.storage.FileSystemStorage"


def django_settings() -> Any:
    """Return the settings of Django; None if the application does not use it."""
    django = sys.modules.get("django.conf")
    return django.settings if django is not None and django.settings.configured else None


def data_paths(settings: Any) -> dict[str, str] | None:
    """Return each path by the name of its setting; None without Django."""
    if settings is None:
        return None
    paths = {
        f"DATABASES[{alias!r}]": each.get("NAME")
        for alias, each in settings.DATABASES.items()
        if each.get("ENGINE", "").endswith(("sqlite3", "spatialite"))
    }
    storage = getattr(settings, "STORAGES", {}).get("default", {}).get("BACKEND")
    if (storage or getattr(settings, "DEFAULT_FILE_STORAGE", _ON_DISK)) == _ON_DISK:
        paths["MEDIA_ROOT"] = settings.MEDIA_ROOT
    return {setting: os.path.realpath(path) for setting, path in paths.items() if path}
