"""Adds the commit to what is built. All else about the distribution stands in pyproject.toml."""

import sys
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

ROOT = Path(__file__).resolve().parent
sys.path.insert(0, str(ROOT))

from cyme.base.runtime.build import COMMIT_FILE, commit  # noqa: E402 - it is not installed yet


def write_commit(directory):
    """Write the commit into the copy of the package below a directory."""
    path = Path(directory, "cyme", COMMIT_FILE)
    if path.parent.is_dir():
        found = commit(ROOT / "cyme")
        path.unlink(missing_ok=True)  # it may be a hard link to the source
        path.write_text(found)


class BuildPy(build_py):
    def run(self):
        super().run()
        write_commit(self.build_lib)


class Sdist(sdist):
    def make_release_tree(self, base_dir, files):
        super().make_release_tree(base_dir, files)
        write_commit(base_dir)


setup(cmdclass={"build_py": BuildPy, "sdist": Sdist})
