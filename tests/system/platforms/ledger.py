"""What the tasks of ``shop.py`` have written about themselves."""

import json
from dataclasses import dataclass
from itertools import accumulate


@dataclass
class Run:
    task: str
    id: str
    pod: str
    release: str
    due: float | None
    error: str  # the class that it raises at its end; empty for a success
    start: float
    end: float | None = None


class Ledger:
    def __init__(self, directory):
        self.volume, self._file = f"{directory}:/ledger", directory / "rows"

    def create(self):
        self._file.parent.mkdir()
        self._file.touch()
        self._file.chmod(0o666)

    def runs(self, **wanted):
        runs, unfinished = [], {}
        for row in map(json.loads, self._file.read_text().split("\n")[:-1]):
            step, at = row.pop("step"), row.pop("at")
            same = unfinished.setdefault((row["id"], row["pod"]), [])
            if step == "start":
                same.append(Run(**row, start=at))
                runs.append(same[-1])
            else:
                same.pop().end = at
        return [each for each in runs if wanted.items() <= vars(each).items()]

    def ended(self, **wanted):
        return {each.id for each in self.runs(**wanted) if each.end}

    def most_at_once(self, task, killed_at, pods=""):
        """``killed_at`` has the time at which the runs of each killed pod were cut short."""
        runs = [each for each in self.runs(task=task) if each.pod.startswith(pods)]
        ends = (each.end or killed_at.get(each.pod, float("inf")) for each in runs)
        steps = sorted([*((each.start, 1) for each in runs), *((at, -1) for at in ends)])
        return max(accumulate(step for _, step in steps))
