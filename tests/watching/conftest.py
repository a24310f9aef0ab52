from tests.controller.conftest import made_house, three, town  # noqa: F401 - fixtures
from tests.watching.workers.fleet import unwatched, watched  # noqa: F401 - fixtures
