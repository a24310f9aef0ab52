from tests.controller.conftest import made_house, three, town  # noqa: F401 - fixtures
