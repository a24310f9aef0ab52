"""The log of one worker, and a reader of it."""

import os

from cyme.hosting.supervisor.celery_multi.log_rotation import LogLimits, tend
from cyme.hosting.supervisor.celery_multi.logs import WorkerLogFiles


class Log:
    def __init__(self, directory):
        self.directory = directory / "w1"
        self.directory.mkdir()
        self.path = self.directory / "worker.log"
        self.files = WorkerLogFiles(directory)

    def write(self, data, *, at=None):
        """Add to the log, as if it was a moment in seconds since 1970."""
        with self.path.open("ab") as file:
            file.write(data.encode() if isinstance(data, str) else data)
        if at is not None:
            os.utime(self.path, (at, at))

    def rotate(self, kept=5):
        tend(self.directory, LogLimits(bytes_max=1, kept=kept))

    def begin(self, lines=None, since=None, *, whole=False):
        return self.files.begin("w1", lines=lines, since=since, whole=whole)

    def on(self, position, *, whole=False):
        return self.files.read("w1", position, whole=whole)

    def all(self, lines=None, since=None):
        """Return what is read from a start to the end, piece by piece."""
        piece = self.begin(lines, since, whole=True)
        text = piece.text
        while piece.left_bytes:
            piece = self.on(piece.position, whole=True)
            text += piece.text
        return text.decode()
