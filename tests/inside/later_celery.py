"""A Celery of the future: a copy of the installed one, in which a name has changed."""

import re
import shutil
from importlib import import_module
from pathlib import Path

PACKAGES = ("celery", "kombu", "billiard", "amqp")
#: Kombu takes these names from redis-py.
OF_REDIS = {"_sock"}


def without(name, directory):
    """Copy the packages that have a name into a directory, rename it there, and return the path."""
    word = re.compile(rf"\b{name}\b")
    for package in (*PACKAGES, "redis") if name in OF_REDIS else PACKAGES:
        source = Path(import_module(package).__file__).parent
        texts = {path: path.read_text() for path in source.rglob("*.py")}
        changed = {path: text for path, text in texts.items() if word.search(text)}
        if changed:
            shutil.copytree(source, directory / package)
        for path, text in changed.items():
            copy = directory / package / path.relative_to(source)
            copy.write_text(word.sub(f"{name}_later", text))
    return str(directory)
