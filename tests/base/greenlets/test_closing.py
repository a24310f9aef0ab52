"""A test process closes directories as a branch does (``tests/patching.py``)."""

import shutil
import time

import psutil

from cyme.base.greenlets.threads import in_thread
from cyme.store.files import replace_file


def descriptors_left_by(work):
    before = psutil.Process().num_fds()
    work()
    return psutil.Process().num_fds() - before


def test_the_removal_of_a_tree_leaves_no_descriptor_open(tmp_path):
    for number in range(20):
        (tmp_path / "tree" / str(number)).mkdir(parents=True)
    assert descriptors_left_by(lambda: shutil.rmtree(tmp_path / "tree")) <= 0


def test_a_thread_that_has_slept_loses_no_descriptor_when_it_replaces_a_file(tmp_path):
    def replace_often():
        for _ in range(20):
            replace_file(tmp_path / "file", "text")

    def work():
        time.sleep(0.001)
        return descriptors_left_by(replace_often)

    assert in_thread(work) < 10  # the main thread may open a few meanwhile
