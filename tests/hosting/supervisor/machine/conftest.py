from tests.hosting.process_table import made_table  # noqa: F401 - the fixture "table"
