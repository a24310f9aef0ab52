from tests.watching.shop import made_shop  # noqa: F401 - the fixture "shop"
