"""usage: cyme-probe alive|ready

Checks the attached workers of this container or machine, and exits with 0 if all of them pass.
A worker is ready while it consumes. It is alive unless a restart would help it.
"""  # noqa: D415 - it is the command's help

from __future__ import annotations

import sys

from cyme.worker_protocol.health import ENDED, PROBES, health_files, health_in


def main() -> int:
    probe = " ".join(sys.argv[1:])
    if probe not in PROBES:
        is_asked = probe in {"--help", "-h"}
        (sys.stdout if is_asked else sys.stderr).write(__doc__ or "")
        return 0 if is_asked else 2
    found = [each for each in map(health_in, health_files()) if each is not ENDED] or [ENDED]
    sys.stdout.writelines(f"{each.detail}\n" for each in found)
    return 0 if all(probe in each.passes for each in found) else 1


if __name__ == "__main__":
    sys.exit(main())
