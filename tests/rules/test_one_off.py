"""What an event shows of a command, and as whom it runs."""

import pytest

from cyme.errors import Conflict
from cyme.hosting.shipping.rules.one_off import title_of, user_of
from cyme.models.records import WorkerSpec


@pytest.mark.parametrize(
    ("command", "title"),
    [
        ("python manage.py fix_orders", "python manage.py fix_orders"),
        ("./manage.py set_password ann hunter2", "./manage.py set_password ..."),
        ("python reset.py hunter2", "python reset.py ..."),
        ("python -m shop.fix hunter2", "python -m shop.fix ..."),
        ("mail -m hunter2", "mail ..."),
        ("PASSWORD=hunter2 psql", "..."),
        ("./manage.py known_secret", "./manage.py ********"),
    ],
)
def test_a_title_has_no_arguments(command, title):
    assert title_of(command.split(), {"known_secret"}) == title


def test_a_command_has_the_user_of_the_workers():
    plain, ann = WorkerSpec(), WorkerSpec(arguments="--uid ann --gid=staff")
    assert user_of(ann, [plain]) == user_of(plain, [ann, ann]) == ("ann", "staff")
    assert user_of(plain, []) == ("", "")
    with pytest.raises(Conflict, match="--instance"):
        user_of(plain, [ann, plain])
