"""The file in which a worker notes what each task has written to the log.

A line is a task's id and a piece of its output, each as a JSON string, with a space between them.
The processes of a worker append whole lines. One of them renames a full file to ``OLDER_FILE``.
"""

#: A worker with this variable logs no results, because only Cyme has raised its level to INFO.
NO_RESULTS_VARIABLE = "CYME_LOG_NO_RESULTS"

FILE = "worker.tasks"
OLDER_FILE = "worker.tasks.1"
FILE_BYTES_MAX = 16 * 1024 * 1024

#: A piece is cut after this many characters.
PIECE_CHARS_MAX = 64 * 1024
