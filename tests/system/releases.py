"""The last release of Cyme, from the history of the repository."""

import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from tests.house.checkout import ROOT

#: The commit of the release from which a rolling upgrade works. Change this line after a release.
RELEASES = {"0.7.0": "30c0054"}
LATEST = list(RELEASES)[-1]


def unpack(version, directory):
    """Return a directory with the package of a release."""
    source, archive = directory / f"cyme-{version}", directory / f"cyme-{version}.tar"
    command = ["git", "-C", ROOT, "archive", "--output", archive, RELEASES[version], "cyme"]
    if not shutil.which("git") or subprocess.run(command, check=False).returncode:
        pytest.skip(f"the history of the repository lacks Cyme {version}")
    source.mkdir()
    subprocess.run(["tar", "-xf", archive, "-C", source], check=True)
    return source


def install(home, source):
    """Replace Cyme in the environment of a home as pip would; return the programs' directory."""
    prefix = home / "environment"
    venv.create(prefix, symlinks=True)
    [packages] = prefix.glob("lib/*/site-packages")
    (packages / "libraries.pth").write_text(sysconfig.get_path("purelib"))
    shutil.rmtree(packages / "cyme", ignore_errors=True)
    # Other processes write bytecode under such names, and rename it during the copy. A running
    # branch may also create its directory of bytecode again.
    unfinished = shutil.ignore_patterns("*.pyc.*")
    shutil.copytree(source / "cyme", packages / "cyme", ignore=unfinished, dirs_exist_ok=True)
    for name in ("cyme", "cyme-branch"):
        code = Path(sys.executable).with_name(name).read_text().partition("\n")[2]
        (prefix / "bin" / name).write_text(f"#!{prefix}/bin/python\n{code}")
        (prefix / "bin" / name).chmod(0o755)
    return prefix / "bin"
