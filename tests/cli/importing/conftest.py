import textwrap

import pytest

from cyme.cli.importing.fleets import import_files
from cyme.client.fleet import parse


class Result:
    """An import, read back as ``cyme apply`` reads it."""

    def __init__(self, imported, environ):
        self.imported, self.text = imported, imported.file.text
        self.notes = "\n".join(note for notes in imported.notes.values() for note in notes)
        variables = {name: value or "" for name, value in imported.file.variables.items()}
        needed = {name: f"<{name}>" for name in imported.needed}
        self.apps = parse(self.text, environ={**environ, **needed, **variables}).apps

    @property
    def workers(self):
        """The parameters that each worker runs with."""
        return {
            name: {**app.parameters, **own}
            for app in self.apps.values()
            for name, own in app.instances.items()
        }


@pytest.fixture
def imported(tmp_path):
    """Write files, and import the first one or those that are named."""

    def run(files, *names, environ=None, **options):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            text = textwrap.dedent(text).lstrip().replace("HERE", str(tmp_path))  # noqa: PLW2901
            (tmp_path / name).write_text(text)
        paths = [tmp_path / name for name in names or list(files)[:1]]
        return Result(import_files(paths, environ or {}, **options), environ or {})

    return run
