"""How the environment variables of an instance combine with those of its app."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

#: As ``unset_env``, it keeps all variables of the app from an instance.
ALL_VARIABLES = ("*",)


def merged_env(
    of_app: Mapping[str, str], own: Mapping[str, str], unset: Sequence[str]
) -> dict[str, str]:
    """Return the variables of an instance: its own, and those of its app that are not unset."""
    kept = (name for name in of_app if not any(fnmatchcase(name, each) for each in unset))
    return {name: of_app[name] for name in kept} | dict(own)


def env_of_instance(app: Mapping[str, Any], instance: Mapping[str, Any]) -> dict[str, str]:
    """Like ``merged_env``, for the parameters of a fleet file."""
    return merged_env(app.get("env", {}), instance.get("env", {}), instance.get("unset_env", ()))


def unset_for(of_app: Mapping[str, str], env: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the parameter, if one is needed, that leaves an instance with only its own ``env``."""
    names = sorted(of_app.keys() - env.keys())
    return {"unset_env": names} if names else {}
