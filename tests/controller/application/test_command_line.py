"""The command line of a worker, which celery multi builds: each value arrives as it was given."""

from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from cyme.controller.application.environment import command_line
from cyme.interpreter.programs import COMMAND
from cyme.models.workers import Launch
from cyme.values import replace

# What a file system and a process take: anything but NUL and lone surrogates.
TEXT = st.text(st.characters(exclude_characters="\0", exclude_categories=["Cs"]))
LAUNCH = Launch(instance="w1", node="w1@here", python="/usr/bin/python3", options=())


def line_of(*options, directory="/d", **launch):
    return command_line(replace(LAUNCH, options=options, **launch), Path(directory))


def test_runs_celery_worker_in_the_foreground_with_the_files_of_the_instance():
    options = (("-A", "proj"), ("-Q", "a,b"), ("-E", None), ("--pidfile", "/elsewhere"))
    assert line_of(*options, config=(("task_acks_late", "True"), ("x", "a b%n"))) == [
        *("/usr/bin/python3", str(COMMAND), "-A", "proj", "worker", "-Q", "a,b", "-E"),
        *("--pidfile=/d/worker.pid", "--logfile=/d/worker.log", "--statedb=/d/worker.state"),
        *("-n", "w1@here", "--", "task_acks_late=True", "x=a b%n"),
    ]


@given(value=TEXT)
def test_every_value_arrives_as_it_was_given(value):
    named = f"--{value}"
    line = line_of(
        ("-A", value), ("-Q", value), ("--queues", value), (named, None), config=(("k", value),)
    )
    assert named in line
    assert line[line.index("-A") + 1] == value
    assert line[line.index("-Q") + 1] == value
    assert f"--queues={value}" in line
    assert line[-1] == f"k={value}"


@given(name=TEXT.filter(lambda name: name.strip(".") and "/" not in name))
def test_paths_survive_both_expansions_and_no_directory_is_made(name):
    line = line_of(python=f"/{name}/python", directory=f"/no such place/{name}")
    assert line[0] == f"/{name}/python"
    # The worker expands them once more, and %% becomes % in it.
    assert f"--pidfile=/no such place/{name.replace('%', '%%')}/worker.pid" in line
    assert not Path("/no such place").exists()
    assert not Path("'").exists()
