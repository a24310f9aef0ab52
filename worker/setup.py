"""Builds the wheel ``cyme-worker`` from the modules of ``../cyme`` that an attached worker uses.

The copy is the package ``cyme_worker``. So the two wheels share no file, and an environment can
have both, in any versions.
"""

import re
import runpy
import shutil
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

ROOT = Path(__file__).resolve().parent.parent
SOURCE = ROOT / "cyme"
PACKAGE = "cyme_worker"

MODULES = (
    "attach.py",
    "probe.py",
    "version.py",
    "inside/__init__.py",
    "inside/other_user.py",
    "inside/private_connections.py",
    "inside/settings.py",
    "inside/sqs_*.py",
    "inside/strategies.py",
    "inside/worker/**/*.py",
    "worker_protocol/**/*.py",
)

OWN_IMPORT = re.compile(r"^( *from )cyme(?=[\w.]* import )", re.MULTILINE)


class BuildPy(build_py):
    def run(self):
        package = Path(self.build_lib, PACKAGE)
        shutil.rmtree(package, ignore_errors=True)  # an earlier build may have had other modules
        for source in (each for pattern in MODULES for each in SOURCE.glob(pattern)):
            copy = package / source.relative_to(SOURCE)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(OWN_IMPORT.sub(rf"\1{PACKAGE}", source.read_text("utf-8")), "utf-8")
        (package / "__init__.py").touch()
        shutil.copy(ROOT / "LICENSE", package)


setup(
    version=runpy.run_path(str(SOURCE / "version.py"))["__version__"],
    packages=[PACKAGE],
    package_dir={PACKAGE: "."},
    cmdclass={"build_py": BuildPy},
)
