"""Other systems than Linux. Each folder has a ``sitecustomize`` that imitates one."""

from pathlib import Path

MACOS = {"PYTHONPATH": str(Path(__file__).with_name("macos"))}
WINDOWS = {"PYTHONPATH": str(Path(__file__).with_name("windows"))}
