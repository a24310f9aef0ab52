"""Stand-ins for the process of a program, and for the code that it loads."""

import os
from types import ModuleType

from tests.doubles import double, recorder


class Ended(BaseException):
    """The program has ended its process."""


def ending_os(**attributes):
    """Return an ``os`` that changes no descriptor, and whose ``_exit`` raises ``Ended``."""
    return double(os, _exit=recorder(os._exit, side_effect=Ended), **attributes)


def module(name, **attributes):
    made = ModuleType(name)
    vars(made).update(attributes)
    return made


def nothing(*_):
    """The code of a task that only has to exist."""
